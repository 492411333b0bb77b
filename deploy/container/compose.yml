# Three peercron nodes on one machine, for a trial. In production, run one of the three services on each machine.
#
#   (umask 077; head -c 32 /dev/urandom | base64 > deploy/container/secret)
#   docker compose -f deploy/container/compose.yml up --build --wait
#   docker compose -f deploy/container/compose.yml exec a python -m peercron status
#
# The cluster needs an access token from the beginning. Commands in the containers use the first token. The dashboard
# asks for a token. To print the first one:
#   docker compose -f deploy/container/compose.yml exec a cat /data/first.token
#
# A new cluster has TLS, and an existing one keeps its setting. To change it, write PEERCRON_TLS=auto or off into the
# file .env beside this one.
# With PEERCRON_LOG_JOB_OUTPUT=true there, `docker compose logs` also shows the lines that jobs print.

name: peercron

x-node: &node
  image: peercron
  pull_policy: never
  depends_on:
    setup: {condition: service_completed_successfully}
  environment: &environment
    PEERCRON_PEERS: a:7400,b:7400,c:7400
    PEERCRON_SECRET_FILE: /secret/peercron
    PEERCRON_TLS: ${PEERCRON_TLS:-}
    PEERCRON_LOG_JOB_OUTPUT: ${PEERCRON_LOG_JOB_OUTPUT:-false}
    PEERCRON_TOKEN_FILE: /data/first.token
  # An init process collects zombie processes of jobs.
  init: true
  restart: unless-stopped
  # A stopping node waits a minute for its runs.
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

# The volumes have the long form, because Compose takes `a:/data` for a path on the drive A: of Windows.
services:
  # Builds the image, and gives the nodes a private copy of the secret. Compose mounts the file with the owner and the
  # mode that it has on the host, so the nodes' user could read it only if all users of the host could.
  setup:
    image: peercron
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    entrypoint: [install, --mode=0400, --owner=10001, /run/secrets/peercron, /secret/peercron]
    user: "0"
    secrets: [peercron]
    volumes: ["secret:/secret"]
    tmpfs: [/data]
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER]
    security_opt: ["no-new-privileges:true"]
    healthcheck: {disable: true}
  a:
    <<: *node
    hostname: a
    environment: {<<: *environment, PEERCRON_SELF: "a:7400"}
    ports: ["127.0.0.1:8401:8400"]
    volumes: [{type: volume, source: a, target: /data}, "secret:/secret:ro"]
  b:
    <<: *node
    hostname: b
    environment: {<<: *environment, PEERCRON_SELF: "b:7400"}
    ports: ["127.0.0.1:8402:8400"]
    volumes: [{type: volume, source: b, target: /data}, "secret:/secret:ro"]
  c:
    <<: *node
    hostname: c
    environment: {<<: *environment, PEERCRON_SELF: "c:7400"}
    ports: ["127.0.0.1:8403:8400"]
    volumes: [{type: volume, source: c, target: /data}, "secret:/secret:ro"]

volumes:
  a:
  b:
  c:
  secret:

secrets:
  peercron:
    file: ./secret
