"""Docker's own daemon builds the image, and an ordinary user enters the commands of docs/docker.md as they are printed.

`pytest -s` shows the session.
"""

# ruff: noqa: T201
from __future__ import annotations

import re
import shlex
from collections.abc import Iterator

import pytest

from tests.deploy.docker_host import check_out, docker_host
from tests.deploy.systemd_host import Host, require_hosts
from tests.e2e.processes import wait_for
from tests.style.docs_pages import code_blocks

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(1800)]

CHECKOUT = "/home/ops/peercron"
PEERCRON = "peercron --addr 127.0.0.1:8401 --token-file token"
HEALTHY = re.compile(r"healthy +3/3 voters")


def docker_commands(word: str) -> str:
    """Return the first block of commands on the page that has this word."""
    return next(block.text for block in code_blocks("docs/docker.md", "sh") if word in block.text)


class Terminal:
    """The shell of `ops` in the checkout. It keeps exported variables from one command to the next."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def enter(self, commands: str, *, fails: bool = False) -> str:
        script = f"cd {CHECKOUT}; touch ~/exported; . ~/exported; set -eo pipefail\n{commands}\nexport -p > ~/exported"
        done = self._host.attempt(f"runuser -u ops -- env PATH=/usr/local/bin:$PATH bash -c {shlex.quote(script)}")
        print(f"$ {commands.strip()}\n{done.stdout[-3000:]}", flush=True)
        assert bool(done.returncode) == fails, f"{commands}\n{done.stdout}{self._logs()}"
        return done.stdout

    def _logs(self) -> str:
        return self._host.attempt("docker ps -aq | xargs -rn1 docker logs --tail 10").stdout

    def wait_until_healthy(self) -> None:
        wait_for(lambda: HEALTHY.search(self.enter(f"{PEERCRON} status || true")), "three healthy voters")


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    require_hosts("mmdebstrap", "micromamba", "git")
    with docker_host(tmp_path_factory.mktemp("docker")) as host:
        check_out(host, CHECKOUT)
        pip = "/usr/local/bin/python -m pip install --no-index --find-links /usr/local/share/wheels"
        host.run(f"{pip} {CHECKOUT}")
        yield host


def test_the_commands_of_the_page_work_as_printed(host: Host) -> None:
    start, token, worker, stop, one_node, tls = (block.text for block in code_blocks("docs/docker.md", "sh"))
    terminal = Terminal(host)

    assert "3/3 voters" in terminal.enter(start)
    assert "3/3 voters" in terminal.enter(token)
    assert terminal.enter("stat -c %a deploy/container/secret token").split() == ["600", "600"]
    assert '"settings"' not in terminal.enter("docker compose logs"), "a node warns of its settings"
    terminal.enter(f"{PEERCRON} job add member --shell 'id -u'")
    assert "10001" in terminal.enter(f"{PEERCRON} job run member --follow")

    authority = terminal.enter(f"{PEERCRON} authority")
    assert authority.startswith("-----BEGIN CERTIFICATE-----")

    terminal.enter(worker)
    terminal.enter(f"{PEERCRON} job add web --workers web --shell 'echo user $(id -u) on $(hostname)'")
    name = terminal.enter("docker exec web-1 hostname").strip()
    assert f"user 1000 on {name}" in terminal.enter(f"{PEERCRON} job run web --follow")
    without_user = worker.partition("\n")[2].replace("--detach --name web-1", "--rm").replace('--user "$(id -u):0"', "")
    refusal = terminal.enter(without_user, fails=True)
    assert "cannot read /web.token: Permission denied; it belongs to uid 1000" in refusal
    assert "TLS" not in refusal

    terminal.enter(stop)
    assert terminal.enter("docker ps --all --quiet") == ""

    terminal.enter("docker compose up --wait")
    assert terminal.enter(f"{PEERCRON} authority") == authority
    assert terminal.enter(f"{PEERCRON} job list --output name").split() == ["member", "web"]

    host.run("systemctl restart docker")
    terminal.wait_until_healthy()

    # The nodes keep a setting that nothing gives them any more.
    assert "3/3 voters" in terminal.enter(tls.replace("=auto", "=off"))
    terminal.enter("rm deploy/container/.env && docker compose up --wait")
    terminal.wait_until_healthy()
    assert ".pin_" not in terminal.enter("cat token")
    assert "Traceback" not in terminal.enter("docker compose logs")
    assert "3/3 voters" in terminal.enter(tls)
    assert terminal.enter(f"{PEERCRON} authority") == authority
    terminal.enter("docker compose down --volumes")
    assert terminal.enter("docker volume ls --quiet") == ""

    terminal.enter(one_node)
    host.wait_for("docker inspect --format '{{.State.Health.Status}}' cron | grep -x healthy")
    assert "1/1 voter" in terminal.enter("docker exec cron peercron status")
    terminal.enter("docker exec cron cat /data/first.token > token")
    assert "1/1 voter" in terminal.enter("peercron --token-file token status")
    terminal.enter("docker rm --force cron && docker volume rm cron")


def test_the_advice_for_a_mounted_secret_that_all_can_read_does_not_lock_the_node_out(host: Host) -> None:
    terminal = Terminal(host)
    build = re.search(r"docker build .*", host.run(f"head -1 {CHECKOUT}/deploy/container/Containerfile"))[0]
    terminal.enter(f"{build} && head -c 32 /dev/urandom | base64 > ~/secret && chmod 644 ~/secret")

    def log_of_a_start() -> str:
        options = "--volume ~/secret:/secret:ro peercron node --peers 127.0.0.1:7400 --secret-file /secret"
        terminal.enter(f"docker run --detach --name lone {options}")
        host.wait_for("docker logs lone 2>&1 | grep session_opened")
        return terminal.enter("docker logs lone && docker rm --force --volumes lone")

    advice = re.search(r'every user can read /secret; .* run as root: ([^"]+)', log_of_a_start())[1]
    host.run(advice.replace("/secret", "/home/ops/secret"))
    assert "every user" not in log_of_a_start()
