# Three peercron nodes on one machine, for a trial. In production, run one of the three services on each machine.
#
#   head -c 32 /dev/urandom | base64 > deploy/container/secret
#   docker compose -f deploy/container/compose.yml up --build --wait
#   docker compose -f deploy/container/compose.yml exec a python -m peercron status
#
# The cluster needs an access token from the beginning. Commands in the containers use the first token. The dashboard
# asks for a token. To print the first one:
#   docker compose -f deploy/container/compose.yml exec a cat /data/first.token
#
# With PEERCRON_TLS=auto in the file .env beside this one, the nodes issue their own certificates, and use TLS.
# With PEERCRON_LOG_JOB_OUTPUT=true there, `docker compose logs` also shows the lines that jobs print.

name: peercron

x-node: &node
  image: peercron
  build:
    context: ../..
    dockerfile: deploy/container/Containerfile
  environment: &environment
    PEERCRON_PEERS: a:7400,b:7400,c:7400
    PEERCRON_SECRET_FILE: /run/secrets/peercron
    PEERCRON_TLS: ${PEERCRON_TLS:-off}
    PEERCRON_LOG_JOB_OUTPUT: ${PEERCRON_LOG_JOB_OUTPUT:-false}
    PEERCRON_FIRST_TOKEN: /data/first.token
    PEERCRON_TOKEN_FILE: /data/first.token
  secrets: [peercron]
  # An init process collects zombie processes of jobs.
  init: true
  restart: unless-stopped
  stop_grace_period: 90s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Readiness: the node knows a leader and has caught up. `up --wait` waits for it.
  healthcheck:
    test: ["CMD", "python", "-m", "peercron.daemon.health_check", "/readyz"]
    interval: 2s
    timeout: 3s
    retries: 5
    start_period: 30s

services:
  a:
    <<: *node
    hostname: a
    environment: {<<: *environment, PEERCRON_SELF: "a:7400"}
    ports: ["127.0.0.1:8401:8400"]
    volumes: ["a:/data"]
  b:
    <<: *node
    hostname: b
    environment: {<<: *environment, PEERCRON_SELF: "b:7400"}
    ports: ["127.0.0.1:8402:8400"]
    volumes: ["b:/data"]
  c:
    <<: *node
    hostname: c
    environment: {<<: *environment, PEERCRON_SELF: "c:7400"}
    ports: ["127.0.0.1:8403:8400"]
    volumes: ["c:/data"]

volumes:
  a:
  b:
  c:

secrets:
  peercron:
    file: ./secret
