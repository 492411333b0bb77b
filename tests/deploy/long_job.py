"""A run that lasts while a test restarts the service, and then calls the cluster with its credential."""

from __future__ import annotations

from tests.deploy.systemd_host import Host

SCRIPT = (
    "echo started >> /tmp/starts; until [ -e /tmp/go ]; do sleep .2; done; "
    "peercron run show $PEERCRON_RUN_ID && touch /tmp/done"
)


def start_long_run(host: Host, options: str = "") -> None:
    host.run(f"peercron job add long {options} --shell '{SCRIPT}' && peercron job run long")
    host.wait_for("test -s /tmp/starts")


def finish_long_run(host: Host) -> None:
    """Let the run end. Fail with its output, unless it has started once and has succeeded."""
    host.run("touch /tmp/go")
    host.wait_for("peercron run list --job long | grep -Ew 'succeeded|failed|lost'")
    checked = host.attempt("test -e /tmp/done && peercron job show long | grep succeeded")
    assert checked.returncode == 0, host.attempt("peercron job show long; peercron job logs long").stdout
    assert host.run("cat /tmp/starts") == "started\n"
