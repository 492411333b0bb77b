"""peercron snapshot: list the backups, save the whole cluster to a file, inspect such a file, or restore it."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from peercron.cli.administration import backups
from peercron.cli.errors import Conflict
from peercron.cli.options import Options, common, confirm, options_of, yes_option
from peercron.cli.output import print_data_line, print_labelled, print_line, print_record
from peercron.cli.progress import format_size, progress_line
from peercron.core.limits import RESTORE_BYTES_MAX
from peercron.errors import OutcomeUnknown, PeercronError, Refused
from peercron.formats.api import routes
from peercron.formats.wire.snapshot_file import Header, SnapshotFileReader
from peercron.system.host.atomic_files import atomic_file
from peercron.system.host.file_status import exists
from peercron.system.text.control_characters import printable
from peercron.units import counted, format_instant

if TYPE_CHECKING:
    from peercron.client.blocking_connection import Upload
    from peercron.formats.api.snapshots import LostSlots, Restored, RestorePreview
    from peercron.system.text.time_zones import Zone

PIECE_BYTES = 256 * 1024
#: If a node sends nothing for this long while a snapshot is saved, the node has died or hangs.
SILENCE_S = 60.0
#: How long the cluster may take to install a snapshot.
RESTORE_S = 900.0

_file = click.argument("file", type=click.Path(dir_okay=False, path_type=Path))


@click.group()
def snapshot() -> None:
    """List backups, save the whole cluster to a file, or restore it.

    A snapshot has all jobs, runs, ledger entries, queues and the shared state. Each member saves snapshots by itself:
    its backups.
    """


@snapshot.command("list")
@click.argument("directory", metavar="[DIR]", required=False, type=click.Path(file_okay=False, path_type=Path))
@common()
def list_backups(directory: Path | None) -> None:
    """List the backups of all members, newest first.

    With DIR, list those on this host, which needs no node. DIR is a --backup-dir, the data directory of a node, or that
    of an application.
    """
    options = options_of()
    backups.print_list(options, backups.of_cluster(options) if directory is None else backups.in_directory(directory))


@snapshot.command()
@_file
@click.option("--force", is_flag=True, help="Overwrite FILE if it exists.")
@common()
def save(file: Path, force: bool) -> None:
    """Write a snapshot of the cluster to FILE. All of its content is from the same moment."""
    options = options_of()
    if exists(file) and not force:
        raise PeercronError(f"cannot write {file}: it exists; --force overwrites it")
    try:
        with atomic_file(file, durable=True, shared_folder=True) as written:
            pieces = options.connection().stream(
                routes.SAVE_SNAPSHOT.path, params=options.read_params, silence_s=SILENCE_S
            )
            with progress_line("saving") as counting:
                written.writelines(counting(pieces))
            written.flush()
            header = _verify(Path(written.name))
    except OSError as error:
        raise PeercronError(f"cannot write {file}: {error.strerror}") from None
    _print_header(options, file, header, file.stat().st_size)
    if file.stat().st_size > RESTORE_BYTES_MAX:
        limit = format_size(RESTORE_BYTES_MAX)
        print_line(f"peercron: this snapshot cannot be restored: it is larger than {limit}", err=True)


@snapshot.command()
@_file
@common()
def inspect(file: Path) -> None:
    """Check the snapshot in FILE, and show a summary. The exit code is 1 if it is damaged.

    This works offline, unless FILE is the name of a member's backup.
    """
    options = options_of()
    with backups.local_copy(options, file) as copy:
        _print_header(options, file, _verify(copy), copy.stat().st_size)


@snapshot.command(
    epilog="The cluster keeps its own members. A new cluster gets the access tokens of the snapshot, and one that is "
    "in use keeps its own. No slot runs again whose success a member knows. Other runs that were active when the "
    "snapshot was taken, and slots since then, run unless they have the guarantee at_most_once."
)
@_file
@click.option("--force", is_flag=True, help="Restore into a cluster that has data, and replace all of it.")
@click.option("--paused", is_flag=True, help="Leave all schedules paused, until `peercron resume`.")
@click.option("--dry-run", is_flag=True, help="Only show which slots would run, and which stored secrets would change.")
@yes_option
@common()
def restore(file: Path, force: bool, paused: bool, dry_run: bool, yes: bool) -> None:
    """Restore the snapshot in FILE. Show which slots will run, and which stored secrets change: on a terminal, first.

    FILE may also be the name of a backup in `peercron snapshot list`, on whichever member it is. If the cluster already
    has data, the restore is refused unless --force is given.
    """
    options = options_of()
    with backups.local_copy(options, file) as copy:
        header = _verify(copy)
        preview = _preview(options, copy, paused=paused, is_needed=paused or dry_run)
        if preview is not None and dry_run:
            print_dry_run(options, preview, paused=paused)
            return
        is_watched = (force and not yes and sys.stdin.isatty()) or (options.output == "table" and sys.stdout.isatty())
        if preview is not None and is_watched:
            print_before_restore(options, preview, paused=paused)
        if force:
            confirm(_question(options, header, has_preview=preview is not None), yes=yes)
        _restore(options, copy, header, preview, force=force, paused=paused)
        if preview is not None and not is_watched:
            print_after_result(options, preview, paused=paused)


@contextmanager
def _body(file: Path, verb: str) -> Iterator[Upload]:
    from peercron.client.blocking_connection import Upload

    size = file.stat().st_size
    with progress_line(verb, size) as counting:
        yield Upload(lambda: counting(_pieces(file)), size)


def _preview(options: Options, file: Path, *, paused: bool, is_needed: bool) -> RestorePreview | None:
    """Ask for the effects of the restore. Returns None if the node cannot tell them, unless they are needed."""
    params = {"paused": 1} if paused else {}
    try:
        with _body(file, "checking") as body:
            answer = options.connection().upload(
                routes.PREVIEW_RESTORE.path, body, params=params, answer_s=RESTORE_S, again=True, method="POST"
            )
    except (Refused, OutcomeUnknown) as error:
        if is_needed or (isinstance(error, Refused) and error.code != "internal"):
            raise
        # The restore itself may still work, and may be urgent.
        print_line(f"peercron: cannot show which slots will run: {error.message}", err=True)
        return None
    preview: RestorePreview = answer.json
    return preview


def _restore(
    options: Options, file: Path, header: Header, preview: RestorePreview | None, *, force: bool, paused: bool
) -> None:
    params = {name: 1 for name, is_set in (("force", force), ("paused", paused)) if is_set}
    try:
        # Without --force a repeated restore does no harm, because a cluster that has data refuses it.
        with _body(file, "sending") as body:
            answer = options.connection().upload(
                routes.RESTORE_SNAPSHOT.path, body, params=params, answer_s=RESTORE_S, again=not force
            )
    except Refused as error:
        if error.code != "conflict" or force:
            raise
        raise Conflict(error.message, error.index, "--force replaces the data of the cluster") from None
    row: Restored = answer.json
    lines = [("restored", _summary(header)), ("generation", str(row["generation"])), ("index", str(row["index"]))]
    if "tokens" in row:
        valid = "\n".join(f"{token['name']} ({', '.join(token['scopes'])})" for token in row["tokens"])
        lines.append(("tokens", valid or "none, so requests need none"))
    if paused:
        lines.append(("paused", "all schedules; `peercron resume` resumes them"))
    lines += [("note", note) for note in row.get("notes", ()) if preview is None or note not in preview["notes"]]
    print_record(options, {**row, "preview": preview} if preview else row, lines, name="generation")


def _question(options: Options, header: Header, *, has_preview: bool) -> str:
    again = "the slots under `will run`" if has_preview else "slots that have run since then"
    return (
        f"the snapshot was taken at {options.zone.phrase(format_instant(header.created_ms))}\n"
        f"it has {printable(_summary(header))}\n"
        f"all later changes are lost, and {again} may run again\n"
        "replace everything in the cluster?"
    )


def _summary(header: Header) -> str:
    content = ", ".join(
        [
            counted(header.jobs, "job"),
            counted(header.runs, "run"),
            f"{counted(header.ledger, 'slot')} in the ledger",
            counted(header.keys, "key"),
        ]
    )
    return f"{content} of {header.cluster}"


def _verify(file: Path) -> Header:
    """Read the whole file and return its header. Raises PeercronError if it is unreadable, damaged or too new."""
    reader = SnapshotFileReader()
    try:
        for piece in _pieces(file):
            reader.feed(piece)
    except OSError as error:
        raise PeercronError(f"cannot read {file}: {error.strerror}") from None
    return reader.finish()


def _print_header(options: Options, file: Path, header: Header, size: int) -> None:
    from peercron.views.json_rows import instant

    row: dict[str, Any] = {"file": str(file), "size": size, "checksum": "ok", **asdict(header)}
    row["created_at"] = instant(row.pop("created_ms"))
    lines = [
        ("file", f"{file}  {format_size(size)}"),
        ("checksum", "ok"),
        ("cluster", header.cluster),
        ("taken", f"{options.zone.sentences(row['created_at'])}  by peercron {header.version}"),
        ("index", f"{header.index}  generation {header.generation}, term {header.term}"),
        *((name, str(row[name])) for name in ("jobs", "runs", "ledger", "keys", "members")),
    ]
    print_record(options, row, lines, name="file")


def _pieces(file: Path) -> Iterator[bytes]:
    with file.open("rb") as source:
        while piece := source.read(PIECE_BYTES):
            yield piece


# The lines with which `peercron snapshot restore` shows what it will do.

#: A list names this many slots. The JSON has more.
SLOTS_SHOWN_MAX: Final = 50


def print_dry_run(options: Options, preview: RestorePreview, *, paused: bool) -> None:
    """Print the preview as the result of the command. With -o name, that is the ids of the runs that would start."""
    if options.output == "name":
        for run_id in filter(None, [slot["run"] for slot in preview["starting"]["slots"]]):
            print_data_line(run_id)
    else:
        print_record(options, preview, _lines(options.zone, preview, paused=paused))


def print_before_restore(options: Options, preview: RestorePreview, *, paused: bool) -> None:
    """Print the preview for a person, where the question will be."""
    print_labelled(options, _lines(options.zone, preview, paused=paused), err=True)
    print_line("", err=True)


def print_after_result(options: Options, preview: RestorePreview, *, paused: bool) -> None:
    """Print the preview below the table with the result, whose first lines a script may read."""
    if options.output == "table":
        print_line("")
        print_labelled(options, _lines(options.zone, preview, paused=paused))


def _lines(zone: Zone, preview: RestorePreview, *, paused: bool) -> list[tuple[str, str]]:
    """Return labels and texts. A text is empty if there is nothing to say."""
    succeeded, not_started = preview["succeeded"]["count"], _listed(zone, preview["not_started"])
    why = "at_most_once: they may have started; `peercron run retry RUN` starts one"
    return [
        ("will run", _listed(zone, preview["starting"]) or "no past slot"),
        ("will not start", not_started and f"{not_started}\n{why}"),
        ("will not repeat", f"{counted(succeeded, 'slot')} with a known success" if succeeded else ""),
        ("will skip", "the slots from the snapshot until `peercron resume`" if paused else ""),
        ("secrets go back", "\n".join(map(_short, preview["secrets_going_back"]))),
        ("secrets vanish", "\n".join(map(_short, preview["secrets_vanishing"]))),
        *(("note", note) for note in preview["notes"]),
    ]


def _listed(zone: Zone, found: LostSlots) -> str:
    slots = found["slots"][:SLOTS_SHOWN_MAX]
    width = max((len(_short(each["job"])) for each in slots), default=0)
    lines = [
        f"{_short(each['job']):<{width}}  {zone.phrase(each['scheduled_for'])}  {each['run'] or '(a step, no ID yet)'}"
        for each in slots
    ]
    if more := found["count"] - len(slots):
        lines.append(f"and {more} more; `--dry-run -o json` lists more")
    return "\n".join(lines)


def _short(key: str) -> str:
    return key.removeprefix("default/")
