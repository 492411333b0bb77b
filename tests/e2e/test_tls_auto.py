"""Real processes under `--tls auto`: later members, a change of the secret, 400 days, and an application."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

import pytest

from peercron.client.node_directory import read_record
from peercron.formats.api.credentials import split_pin
from tests.e2e.applications import App, until
from tests.e2e.auto_tls_cluster import auto_cluster_in, new_secret
from tests.e2e.fake_time import FakeTime
from tests.e2e.netns import Network, namespace_command, unavailable_reason
from tests.e2e.processes import PEERCRON, START_S, wait_for

pytestmark = pytest.mark.timeout(400)

#: Whenever the test asks, this job uses the cluster with the token of its run.
LONG_JOB = """
for step in before between; do
  until [ -e {folder}/$step ]; do sleep 0.1; done
  {peercron} state put "default/$step-{name}" 1 || exit 1
  touch {folder}/$step-{name}
done
until [ -e {folder}/end ]; do sleep 0.1; done
"""
APPLICATION = """
import signal
import peercron

@peercron.job
def double(ctx, number: int) -> int:
    ctx.state.put("seen", number)
    return 2 * number

if __name__ == "__main__":
    peercron.start_in_thread(jobs=[double], in_process=True)
    print("result", double.enqueue_sync(number=21).result_sync(timeout="1m"), flush=True)
    signal.pause()
"""


def test_a_change_of_the_secret_ends_no_run_and_shuts_out_the_old_secret(tmp_path: Path) -> None:
    names = ("member", "worker")

    def use_the_cluster(step: str) -> None:
        (tmp_path / step).touch()
        wait_for(lambda: all((tmp_path / f"{step}-{name}").exists() for name in names), f"the runs' step {step}")

    with auto_cluster_in(tmp_path) as cluster:
        old, new = cluster.secret, new_secret(tmp_path / "new")
        cluster.add_worker()
        for name, place in zip(names, ((), ("--workers", "web")), strict=True):
            script = LONG_JOB.format(folder=tmp_path, name=name, peercron=shlex.join(PEERCRON))
            cluster.run("job", "add", name, "--shell", script, *place)
            cluster.run("job", "run", name)
        use_the_cluster("before")
        cluster.run("token", "create", "ops", "--scope", "admin", "--out", "ops.token")
        cluster.token = tmp_path / "ops.token"
        cluster.run("token", "revoke", "first")

        for secrets in ((old, new), (new, old)):
            for node in cluster.nodes:
                cluster.restart(node, *secrets)
        use_the_cluster("between")
        assert "accepts two secrets" in cluster.attempt("doctor").stdout
        pin = cluster.run("authority", "--pin").split()[0]
        for node in cluster.nodes:
            cluster.restart(node, new)

        assert "the secret of the nodes was changed" in cluster.attempt("status").stderr
        cluster.token.write_text(split_pin(cluster.token.read_text().strip())[0] + pin)
        cluster.restart(cluster.worker)  # its token still has the old pin
        (tmp_path / "end").touch()
        wait_for(lambda: all(run["state"] != "running" for run in cluster.json("run", "list")), "the runs' end")
        runs = [cluster.json("run", "show", run["id"]) for run in cluster.json("run", "list")]
        assert [(run["state"], len(run["attempts"])) for run in runs] == [("succeeded", 1)] * 2

        assert cluster.attempt("token", "list", "--secret-file", str(old)).returncode != 0
        removed = cluster.voters.add_node()
        removed.spawn()
        wait_for(lambda: "all nodes need the same secret" in removed.log_text(), "the refusal of the old secret")


def test_a_later_member_joins_with_tls_auto_and_one_without_it_is_told_why_not(tmp_path: Path) -> None:
    with auto_cluster_in(tmp_path) as cluster:
        later = cluster.voters.add_node("--tls", "off")
        later.spawn()
        wait_for(lambda: "--tls" in later.log_text(), "the cause and the remedy")
        assert "the peer does not use TLS; give all nodes the same --tls" in cluster.attempt("doctor").stdout
        later.stop()
        del later.command[-2:]
        cluster.start(later)
        assert later.name in cluster.run("member", "list", at=later)


@pytest.mark.root
@pytest.mark.parametrize(
    "step_days", [100, pytest.param(10, marks=[pytest.mark.exhaustive, pytest.mark.timeout(1_800)])]
)
@pytest.mark.long
def test_no_connection_fails_while_all_clocks_move_through_400_days(tmp_path: Path, step_days: int) -> None:
    """libfaketime moves the clock of OpenSSL too. Two voters run throughout, so they must renew their certificates."""
    clock = FakeTime(tmp_path)
    with auto_cluster_in(tmp_path, clock.prefix) as cluster:
        cluster.add_worker()
        cluster.run("job", "add", "hello", "--shell", "echo hello", "--workers", "web")
        for days in range(step_days, 401, step_days):
            clock.set(f"+{days}d")
            cluster.restart(cluster.nodes[2])
            cluster.restart(cluster.worker)
            for node in cluster.nodes[:2]:
                assert "hello" in cluster.run("job", "run", "hello", "--follow", at=node)
        first, *_, last = (line[:4] for line in cluster.nodes[0].log_text().splitlines() if line[:4].isdigit())
        assert int(last) > int(first)
        logs = "".join(node.log_text() for node in (*cluster.nodes, cluster.worker))
        lines = [line for line in logs.splitlines() if " long_turn " not in line]  # these name modules
        assert [line for line in lines if "certificate" in line or "TLS" in line] == []


@pytest.mark.root
@pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason())
def test_an_application_on_two_hosts_has_tls_by_default(tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(APPLICATION)
    settings = {"PEERCRON_SECRET_FILE": str(new_secret(tmp_path / "secret"))}
    with Network(2) as network, App(tmp_path / "a/peercron-data") as a, App(tmp_path / "b/peercron-data") as b:
        peers = ",".join(f"{host.address}:7400" for host in network.hosts)
        for app, host in zip((a, b), network.hosts, strict=True):
            program = (*namespace_command(host.namespace), sys.executable, str(tmp_path / "shop.py"))
            app.start(*program, cwd=app.folder.parent, PEERCRON_PEERS=peers, **settings)
        until(lambda: all("result 42" in app.log for app in (a, b)), "the results")
        status = a.start(*namespace_command(network.hosts[0].namespace), *PEERCRON, "status", cwd=a.folder.parent)
        assert status.wait(START_S) == 0
        assert all(url.startswith("https://") for url in read_record(a.folder)[0].urls)
