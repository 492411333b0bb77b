"""peercron recover: starts a new cluster from one survivor when the majority of a cluster is lost."""

from __future__ import annotations

import sys
from dataclasses import asdict
from importlib import import_module
from pathlib import Path

import click

from peercron.cli.errors import FAILED, OK, USAGE
from peercron.cli.options import common, options_of
from peercron.cli.output import print_line, print_record
from peercron.cli.service_steps import print_steps
from peercron.clock import SystemClock
from peercron.system.host.systems import require_linux
from peercron.units import counted


@click.command(
    epilog="""\b
Example:
  peercron recover --force-new-cluster --data-dir /var/lib/peercron/a

Stop the node first. If several nodes are left, stop them all. Run the command on each without --force-new-cluster to
see its last log entry. Make the new cluster from the node whose last entry has the highest term. If the terms are
equal, the highest index decides. Start the other nodes with empty data directories and --join.""",
)
@click.option("--force-new-cluster", is_flag=True, help="Make this node the only member of a new cluster.")
@click.option(
    "--data-dir",
    metavar="DIR",
    required=True,
    type=click.Path(path_type=Path),
    help="Data directory of the stopped node.",
)
@click.option("--confirm", metavar="NAME", help="The cluster's name, to confirm the change.  [default: ask for it]")
@common()
def recover(*, force_new_cluster: bool, data_dir: Path, confirm: str | None) -> int:
    """Start a new cluster from one node if the majority is lost.

    The new cluster lacks the changes that this node had not received yet. So use this only if the other members cannot
    come back. Without --force-new-cluster the command only shows what is in the data directory.
    """
    require_linux("peercron recover")
    # Other commands must never load the consensus code, so the import contracts in pyproject.toml forbid an `import`
    # statement here. That is why this command uses `import_module`.
    recovery = import_module("peercron.daemon.recovery")
    if force_new_cluster and (cluster := recovery.running_replica(data_dir)) is not None:
        if not _is_confirmed(cluster, confirm):
            return USAGE if confirm is None and not sys.stdin.isatty() else FAILED
        recovery.request_recovery(data_dir)
        print_line("The running replica is asked to recover the cluster; its log says when it has done so.", err=True)
        return OK
    survivor = recovery.SurvivingMember(data_dir)
    try:
        found = survivor.findings
        recovered = f" (recovered {counted(found.recoveries, 'time')})" if found.recoveries else ""
        lines = [
            ("cluster", f"{found.cluster}{recovered}"),
            ("member", f"{found.member} at {found.address}"),
            ("members", ", ".join(found.members)),
            ("last entry", f"{found.index} of term {found.term}"),
        ]
        print_record(options_of(), asdict(found), lines, name="member")
        if not force_new_cluster:
            return OK
        if not _is_confirmed(found.cluster, confirm):
            return USAGE if confirm is None and not sys.stdin.isatty() else FAILED
        survivor.force_new_cluster(SystemClock().wall_ms())
    finally:
        survivor.close()
    print_line(f"{found.member} is now the only member of a new cluster {found.cluster}.", err=True)
    advice = "Start this node as before. Start the other nodes with empty data directories and --join."
    print_line(advice, err=True)
    print_steps(options_of(), advice, err=True)
    return OK


def _is_confirmed(cluster: str, given: str | None) -> bool:
    """Return whether the operator has given the name of this cluster."""
    if given is None:
        if not sys.stdin.isatty():
            print_line(f"peercron: this cannot be undone; confirm it with --confirm {cluster}", err=True)
            return False
        print_line(
            "The other members cannot return to this cluster, and changes that only they have are lost.", err=True
        )
        given = click.prompt("Type the cluster's name to continue", default="", show_default=False, err=True)
    if given != cluster:
        print_line(f"peercron: {given!r} is not the name of this cluster; nothing was changed", err=True)
        return False
    return True
