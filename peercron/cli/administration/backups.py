"""The backups for `peercron snapshot`: finds them on the members or in a directory, lists them, and fetches one."""

from __future__ import annotations

import os
import shlex
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from peercron.cli.options import Options
from peercron.cli.output import Column, format_instant, print_data_line, print_line, print_rows
from peercron.cli.progress import format_size, progress_line
from peercron.client.backup_files import FOLDER, backup_view, is_backup_name, newest_first, read_folder
from peercron.errors import PeercronError, Refused, Unreachable
from peercron.formats.api import routes
from peercron.system.text.control_characters import printable

if TYPE_CHECKING:
    pass

#: If a node sends nothing of a backup for this long, the node has died or hangs.
SILENCE_S = 60.0


class Listing(NamedTuple):
    #: The fields of a `BackupView`, newest first. `file` is the argument for `snapshot restore`.
    rows: list[dict[str, Any]]
    #: Sentences on members whose backups are unknown or fail.
    problems: list[str]


def of_cluster(options: Options) -> Listing:
    """Return the backups of all members. `nodes` of a row has the members that can read the file."""
    try:
        nodes = options.connection().ask(routes.LIST_BACKUPS)["nodes"]
    except Unreachable as error:
        error.add_note("without a node, name its data directory or --backup-dir: peercron snapshot list DIR")
        raise
    rows: dict[str, dict[str, Any]] = {}
    places: dict[str, str] = {}
    for node in nodes:
        not_after = "~"  # the node knows the order of its backups, even if its clock was wrong for a while
        for backup in node["backups"]:
            name, not_after = backup["name"], min(not_after, backup["saved_at"])
            rows.setdefault(name, {**backup, "file": name, "nodes": []})["nodes"].append(node["node"])
            places.setdefault(name, not_after)
    problems = [f"{node['node']}: {node['problem']}" for node in nodes if node["problem"]]
    return Listing(sorted(rows.values(), key=lambda row: places[row["name"]], reverse=True), problems)


def in_directory(directory: Path) -> Listing:
    """Return the backups in a --backup-dir, in the data directory of a node, or in that of an application."""
    found, problems = [], []
    try:
        inner = [each for each in sorted(directory.iterdir()) if os.path.isdir(each) and each.name != FOLDER]
    except OSError as error:
        raise PeercronError(f"cannot read {directory}: {error.strerror}") from None
    for folder in (directory, directory / FOLDER, *(each / FOLDER for each in inner)):
        try:
            with suppress(NotADirectoryError):
                backups, unreadable = read_folder(folder)
                found += backups
                problems += unreadable
        except OSError as error:
            problems.append(f"cannot read {folder}: {error.strerror}")
    return Listing([{**backup_view(each), "file": str(each.path)} for each in newest_first(found)], problems)


def print_list(options: Options, listing: Listing) -> None:
    rows = listing.rows
    has_foreign = any(map(_is_foreign, rows))
    has_several_clusters = has_foreign or len({row["cluster"] for row in rows}) > 1
    columns: tuple[Column[dict[str, Any]], ...] = (
        Column("BACKUP", lambda row: row["file"]),
        Column("SAVED", lambda row: format_instant(row["saved_at"], options), priority=1),
        Column("CLUSTER", lambda row: row["cluster"] + " *" * _is_foreign(row), wide=not has_several_clusters),
        Column("JOBS", lambda row: str(row["jobs"])),
        Column("KEYS", lambda row: str(row["keys"]), priority=3),
        Column("SIZE", lambda row: format_size(row["size"]), priority=2),
        Column("NODE", lambda row: row["saved_by"], wide=True),
        Column("PATH", lambda row: row["path"], wide=True),
    )
    print_rows(options, rows, columns, name="file")
    for problem in listing.problems:
        print_line(f"peercron: {problem}", err=True)
    if options.for_people and rows:
        if has_foreign:
            print_data_line("* saved by another cluster, or by a removed member")
        example = shlex.quote(rows[0]["file"]) if len(rows) == 1 and not has_foreign else "BACKUP"
        print_data_line(f"to restore one: peercron snapshot restore {example} --force")
    elif options.for_people and not listing.problems:
        print_data_line("no backups found; a member with jobs or other data saves one within an hour")


def _is_foreign(row: dict[str, Any]) -> bool:
    return not row.get("by_member", True)


@contextmanager
def local_copy(options: Options, file: Path) -> Iterator[Path]:
    """Give the file itself, or a temporary copy if it does not exist here and is the name of a member's backup."""
    name = str(file)
    if not is_backup_name(name) or os.path.lexists(file):
        yield file
        return
    listing = of_cluster(options)
    row = next((row for row in listing.rows if row["name"] == name), None)
    if row is None:
        missing = Refused("not_found", f"cannot read {name}: it is no file here, and no member lists such a backup")
        for problem in listing.problems:
            missing.add_note(printable(problem))
        raise missing
    with ExitStack() as stack:
        try:
            copy = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="peercron-")), name)
            pieces = options.connection().stream(
                routes.GET_BACKUP.of(name).path, params={"node": row["nodes"][0]}, silence_s=SILENCE_S
            )
            with copy.open("wb") as written, progress_line("fetching", row["size"]) as counting:
                written.writelines(counting(pieces))
        except OSError as error:
            raise PeercronError(f"cannot copy {name} to this host: {error.strerror}; set TMPDIR") from None
        yield copy
