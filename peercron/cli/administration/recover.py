"""peercron recover: repairs damaged data, or starts a new cluster from one survivor when the majority is lost."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Mapping
from contextlib import closing
from dataclasses import asdict, dataclass
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import click

from peercron.cli.errors import FAILED, OK, USAGE
from peercron.cli.options import common, options_of
from peercron.cli.output import print_line, print_record
from peercron.cli.service_steps import print_steps
from peercron.clock import SystemClock
from peercron.errors import DataDirError
from peercron.system.host.systems import require_linux
from peercron.system.service_steps import JOIN_ANEW, RESTART, ServiceStep, steps_of
from peercron.units import counted, format_instant

#: What a recovery from the log or from a backup does to the lost changes.
CONSEQUENCES: Final = (
    "Slots since then follow the misfire policy of each job, unless the history has their success. "
    "Those with at_most_once do not start; `peercron report` lists them. "
    "Access tokens created since then are gone; check `peercron token list`. "
    "All new fencing tokens are larger than the lost ones."
)
NOTHING_LEFT: Final = (
    "Give --backup-dir if the backups are elsewhere. Otherwise move the data directory aside, and start the node: "
    "it founds an empty cluster."
)
BACKUPS_UNKNOWN: Final = "To see what the backups have, make their folder readable, and run this command again."
START: Final = "Start this node as before."
OTHERS_RETURN: Final = (
    "On each other host that still has its disk, stop the node and use --from-peers, so that its history is kept."
)
RECOVERY_UNDONE: Final = (
    "This node is the only member of a recovered cluster. It can return into the old one, if that has a majority. "
    "Its history is kept, and all its other changes since the recovery are lost."
)
OTHERS_LOST: Final = "Changes that only the other members have are lost. These can return only as new members."


@click.command(
    epilog="""\b
Examples:
  peercron recover --data-dir /var/lib/peercron
  peercron recover --from-peers --data-dir /var/lib/peercron
  peercron recover --force-new-cluster --data-dir /var/lib/peercron

Stop the node first. The files that --from-peers, --from-log and --from-backup replace are kept in the data directory.

If the majority is lost and several nodes are left, stop them all. Run the command on each without --force-new-cluster
to see its last log entry. Make the new cluster from the node whose last entry has the highest term. If the terms are
equal, the highest index decides. Then use --from-peers on the other nodes, so that their history is kept.""",
)
@click.option("--force-new-cluster", is_flag=True, help="Make this node the only member of a new cluster.")
@click.option("--from-peers", is_flag=True, help="Get the data from the other members at the next start.")
@click.option("--from-log", is_flag=True, help="Go on from the intact part of a damaged log.")
@click.option("--from-backup", is_flag=True, help="Replace damaged data with the node's newest intact backup.")
@click.option(
    "--data-dir",
    metavar="DIR",
    required=True,
    type=click.Path(path_type=Path),
    help="Data directory of the stopped node.",
)
@click.option(
    "--backup-dir",
    metavar="DIR",
    envvar="PEERCRON_BACKUP_DIR",
    type=click.Path(path_type=Path),
    help="The node's --backup-dir.  [default: backups in the data directory]",
)
@click.option("--confirm", metavar="NAME", help="The cluster's name, to confirm the change.  [default: ask for it]")
@common()
def recover(
    *, force_new_cluster: bool, data_dir: Path, backup_dir: Path | None, confirm: str | None, **sources: bool
) -> int:
    """Repair damaged data, or start a new cluster from one node.

    Without a flag, the command only shows what is in the data directory. If that is damaged, it shows the ways out, and
    what each of them loses.

    A new cluster lacks the changes that this node had not received yet. So use --force-new-cluster only if the other
    members cannot come back.
    """
    require_linux("peercron recover")
    chosen = [name.removeprefix("from_") for name, is_given in sources.items() if is_given]
    if len(chosen) > 1:
        raise click.UsageError("give only one of --from-peers, --from-log and --from-backup")
    if force_new_cluster and chosen == ["peers"]:
        raise click.UsageError("give only one of --from-peers and --force-new-cluster")
    # Other commands must never load the consensus code, so the import contracts in pyproject.toml forbid an `import`
    # statement here. That is why this command uses `import_module`.
    recovery = import_module("peercron.daemon.recovery.recovery")
    try:
        request = _Request(recovery.node_directory(data_dir), backup_dir, "".join(chosen), force_new_cluster, confirm)
        return _carry_out(recovery, request)
    except OSError as error:
        if isinstance(error, DataDirError):
            raise
        raise DataDirError(f"{error.filename or data_dir} cannot be used: {error.strerror}") from error


@dataclass(frozen=True, slots=True)
class _Request:
    data_dir: Path
    backup_dir: Path | None
    #: "peers", "log", "backup", or "" if none was chosen.
    source: str
    force_new_cluster: bool
    confirm: str | None

    def command(self, *flags: str) -> str:
        backups = ["--backup-dir", str(self.backup_dir)] if self.backup_dir and "--from-backup" in flags else []
        return shlex.join(["peercron", "recover", *flags, "--data-dir", str(self.data_dir), *backups])

    @property
    def unconfirmed(self) -> int:
        """The exit code if the operator has not confirmed the change."""
        return USAGE if self.confirm is None and not sys.stdin.isatty() else FAILED


def _carry_out(recovery: Any, request: _Request) -> int:
    if request.force_new_cluster and (cluster := recovery.running_replica(request.data_dir)) is not None:
        if not _is_confirmed(cluster, request.confirm):
            return request.unconfirmed
        recovery.request_recovery(request.data_dir)
        print_line("The running replica is asked to recover the cluster; its log says when it has done so.", err=True)
        return OK
    damaged_data = import_module("peercron.daemon.recovery.damaged_data")
    damage, has_given_up = "", False
    try:
        with closing(recovery.SurvivingMember(request.data_dir)) as survivor:
            if request.source in ("log", "backup"):
                advice = "to go back to a backup, start the node, and use `peercron snapshot restore`"
                raise DataDirError(f"{request.data_dir} is not damaged, so nothing was changed; {advice}")
            if not request.source:
                return _show_or_recover_survivor(survivor, request)
    except recovery.DataDamaged as error:
        damage = error.damage
    except recovery.AwaitsPeers as error:
        if request.source == "peers":
            _advise_first(damaged_data.first_step_of_kept(request.data_dir))
            return _advise(f"{error}. {START}", RESTART)
        damage, has_given_up = "the node waits for the data of its peers; these are the files that it has kept", True
    member = damaged_data.DamagedMember(
        request.data_dir, request.backup_dir, request.confirm, has_given_up=has_given_up
    )
    with closing(member):
        if request.source == "peers":
            return _give_up_data(member, request, is_damaged=bool(damage))
        return _go_on(member, request) if request.source else _show_damage(member, request, damage)


def _show_or_recover_survivor(survivor: Any, request: _Request) -> int:
    found = survivor.findings
    recovered = f" (recovered {counted(found.recoveries, 'time')})" if found.recoveries else ""
    lines = [
        ("cluster", f"{found.cluster}{recovered}"),
        ("member", f"{found.name} at {found.address}"),
        ("members", ", ".join(found.members)),
        ("last entry", f"{found.index} of term {found.term}"),
    ]
    print_record(options_of(), asdict(found), lines, name="member")
    if not request.force_new_cluster:
        return OK
    if not _is_confirmed(found.cluster, request.confirm):
        return request.unconfirmed
    survivor.force_new_cluster(SystemClock().wall_ms())
    print_line(f"{found.name} is now the only member of a new cluster {found.cluster}.", err=True)
    print_line(OTHERS_RETURN, err=True)
    return _advise(f"{START} Start the remaining nodes with empty data directories and --join.", RESTART, JOIN_ANEW)


def _show_damage(member: Any, request: _Request, damage: str) -> int:
    """Print the ways out, each with its command."""
    needs_peers, last_ms = member.remains.peers_may_have_more, member.last_change_ms
    offers = {"log": _offer_row(member.from_log()), "backup": _offer_row(member.from_backup())}
    row = {
        "cluster": member.cluster,
        "member": member.remains.seat.id if member.remains.seat else None,
        "members": [seat.name for seat in member.remains.configuration.seats],
        "damage": damage,
        "last_change": None if last_ms is None else format_instant(last_ms),
        "from_peers": needs_peers,
        **{f"from_{source}": offer for source, offer in offers.items()},
        "backup_error": member.backup_error,
    }
    no_backup = member.backup_error or f"{member.backup_folder} has no intact backup of this node"
    if request.backup_dir is None:
        no_backup += "\ngive --backup-dir if the node has one"
    from_peers = "loses nothing, but needs a majority of the voters without this one"
    only_if = "Only if no other member has intact data"
    if member.remains.was_alone:
        from_peers = "loses only the changes that no learner had received"
        only_if = "Only if no learner has newer intact data"
    elif member.remains.first_step:
        from_peers = "loses nothing, but another member must first become a cluster of its own"
    lines = [
        ("cluster", member.cluster),
        ("members", ", ".join(row["members"]) or "unknown"),
        ("damage", damage),
        ("last change", options_of().zone.phrase(row["last_change"]) if last_ms else "unknown"),
        ("--from-peers", from_peers if needs_peers else ""),
        ("--from-log", _offer_text(offers["log"]) or "no part of the log is intact"),
        ("--from-backup", _offer_text(offers["backup"]) or no_backup),
    ]
    print_record(options_of(), row, lines, name="member")
    found = [source for source, offer in offers.items() if offer]
    best = max(found, key=lambda source: (offers[source] or {})["index"], default="")
    advice = [f"Run: {request.command('--from-peers')}"] if needs_peers else []
    if member.backup_error:
        advice.append(BACKUPS_UNKNOWN)
    elif best and not needs_peers:
        advice = [CONSEQUENCES, f"To lose the least, run: {request.command(f'--from-{best}')}"]
    elif best:
        command = request.command(f"--from-{best}", "--force-new-cluster")
        advice.append(f"{only_if}, run: {command}")
    else:
        advice.append("If no member has intact data, do this on each. " * needs_peers + NOTHING_LEFT)
    print_line("Nothing was changed.", err=True)
    if needs_peers:
        _advise_first(member.remains.first_step)
    for line in advice:
        print_line(line, err=True)
    return OK if (best or needs_peers) and not request.force_new_cluster else FAILED


def _go_on(member: Any, request: _Request) -> int:
    """Make a new cluster of the intact part of the log, or of a backup."""
    if member.remains.peers_may_have_more and not request.force_new_cluster:
        raise DataDirError(
            f"other members may have all of the data, so nothing was changed; run `{request.command('--from-peers')}`, "
            "or add --force-new-cluster if they are gone for good"
        )
    if request.source == "backup" and member.backup_error:
        raise DataDirError(f"{member.backup_error}; nothing was changed; make it readable, or give --backup-dir")
    offer = member.from_log() if request.source == "log" else member.from_backup()
    if (row := _offer_row(offer)) is None:
        lacking = "no part of the log is" if request.source == "log" else f"no backup in {member.backup_folder} is"
        raise DataDirError(f"{lacking} intact and of this node, so nothing was changed; see `{request.command()}`")
    lines = [("cluster", member.cluster), (f"--from-{request.source}", _offer_text(row))]
    print_record(options_of(), {"cluster": member.cluster, **row}, lines, name="cluster")
    print_line(CONSEQUENCES, err=True)
    if not _is_confirmed(member.cluster, request.confirm, "The later changes are lost."):
        return request.unconfirmed
    print_line(f"The damaged files are kept in {member.go_on_from(offer, SystemClock().wall_ms())}.", err=True)
    others = " On each other member, stop the node, run this command with --from-peers, and start it."
    return _advise(START + others * bool(member.remains.others), RESTART)


def _give_up_data(member: Any, request: _Request, *, is_damaged: bool) -> int:
    is_alone = member.remains.was_alone and not member.remains.others
    if is_alone and (is_damaged or not member.remains.configuration.recoveries):
        why = "this node was the only voter, so no other member can give it the data"
        raise DataDirError(f"{why}; nothing was changed; see `{request.command()}`")
    # Giving up intact data may cost the cluster its majority.
    warning = "The data of this node is intact. Without it, the other voters must have a majority."
    warning = RECOVERY_UNDONE if is_alone else warning
    if not is_damaged and not _is_confirmed(member.cluster, request.confirm, warning):
        return request.unconfirmed
    first_step = member.remains.first_step  # it reads the files, which are about to move
    print_line(f"The old files are kept in {member.give_up_data(SystemClock().wall_ms())}.", err=True)
    if is_damaged or is_alone:
        print_line(f"If no other member has intact data, see `{request.command()}`.", err=True)
    _advise_first(first_step)
    return _advise(f"{START} It takes the place of its old member, and gets the data from the others.", RESTART)


def _offer_row(offer: Any) -> dict[str, Any] | None:
    if offer is None:
        return None
    state = offer.state
    return {
        "file": str(offer.backup.path) if offer.backup else None,
        "index": state.index,
        "through": format_instant(state.now_ms) if state.now_ms else None,
        "jobs": len(state.jobs),
        "keys": state.key_count,
        "tokens": len(state.tokens),
        "lost_entries": offer.lost_entries,
        "may_lose_more": not offer.is_loss_known,
    }


def _offer_text(row: Mapping[str, Any] | None) -> str:
    if row is None:
        return ""
    has = f"keeps {counted(row['jobs'], 'job')}, {counted(row['keys'], 'key')}"
    has += f", {counted(row['tokens'], 'access token')}" if row["tokens"] else ", and no access token"
    after = f"all changes after {options_of().zone.phrase(row['through'])}" if row["through"] else "all changes"
    entries = counted(row["lost_entries"], "log entry", "log entries")
    if row["lost_entries"]:
        loss = f"loses {after}: {'at least ' * row['may_lose_more']}{entries}"
    else:
        loss = f"loses {after}; their number is unknown" if row["may_lose_more"] else "loses nothing"
    return "\n".join(filter(None, (row["file"], has, loss)))


def _advise_first(step: str) -> None:
    if step:
        _advise(f"Unless another member was already recovered, {step}.", *steps_of(step))


def _advise(advice: str, *steps: ServiceStep) -> int:
    print_line(advice, err=True)
    print_steps(options_of(), *steps, err=True)
    return OK


def _is_confirmed(cluster: str, given: str | None, warning: str = OTHERS_LOST) -> bool:
    """Return whether the operator has given the name of this cluster."""
    if given is None:
        if not sys.stdin.isatty():
            print_line(f"peercron: this cannot be undone; confirm it with --confirm {cluster}", err=True)
            return False
        print_line(warning, err=True)
        given = click.prompt("Type the cluster's name to continue", default="", show_default=False, err=True)
    if given != cluster:
        print_line(f"peercron: {given!r} is not the name of this cluster; nothing was changed", err=True)
        return False
    return True
