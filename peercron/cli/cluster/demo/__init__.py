"""peercron demo: runs a cluster with sample jobs on this machine, and checks its ledger at the end."""

from __future__ import annotations

import sys

import click

from peercron.cli.options import duration, options_of
from peercron.system.host.systems import require_linux

#: Maximum number of nodes. It is low, because each node is a real process, and a larger demo would show nothing new.
NODES_MAX = 9
#: With fewer nodes, a cluster has no majority when its leader is killed.
NODES_TO_SURVIVE = 3


@click.command(
    epilog="""\b
Examples:
  peercron demo                                   # until Ctrl-C
  peercron demo --for 30s --kill-leader-at 10s    # as an automatic test""",
)
@click.option("--nodes", type=click.IntRange(1, NODES_MAX), default=3, help="Number of nodes.  [default: 3]")
@duration("--for", "for_s", help="End after this time.  [default: at Ctrl-C]")
@duration(
    "--kill-leader-at", "kill_at_s", help="Kill the leader after this time, and restart it later.  [default: never]"
)
@click.option("--json", "as_json", is_flag=True, help="Print only a JSON summary to stdout, all else to stderr.")
@click.option("--keep", is_flag=True, help="Keep the data directories and logs of the nodes.")
@click.option(
    "-v",
    "--verbose",
    is_flag=True,
    help="Print every run. This is the default with --json, and into a pipe or file without --kill-leader-at.",
)
def demo(nodes: int, for_s: float | None, kill_at_s: float | None, as_json: bool, keep: bool, verbose: bool) -> int:
    """Run a cluster with sample jobs on this machine.

    The demo prints a few runs at its start, and after a node was killed or restarted. If you kill one of several
    nodes, the demo restarts it after 8 s.

    At the end it checks the cluster's record of planned starts, the ledger. The exit code is 0 only if the ledger has
    each of them exactly once. Some sample jobs fail on purpose, so that the dashboard has problems to show; they do not
    change the exit code.
    """
    require_linux("peercron demo")
    if kill_at_s is not None and nodes < NODES_TO_SURVIVE:
        raise click.BadParameter(
            f"must be at least {NODES_TO_SURVIVE} with --kill-leader-at: without its leader a cluster of {nodes} has "
            "no majority",
            param_hint="--nodes",
        )
    if kill_at_s is not None and for_s is not None and kill_at_s >= for_s:
        raise click.BadParameter("must be less than --for", param_hint="--kill-leader-at")
    from peercron.cli.cluster.demo.scenario import Scenario

    is_followed = kill_at_s is None and not sys.stdout.isatty()  # a script may wait for the line of a run
    verbose = verbose or as_json or is_followed or bool(options_of().verbose)
    return Scenario(nodes=nodes, for_s=for_s, kill_at_s=kill_at_s, as_json=as_json, keep=keep, verbose=verbose).run()
