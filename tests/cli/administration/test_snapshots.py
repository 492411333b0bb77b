"""peercron snapshot: save, inspect, restore."""

from __future__ import annotations

import asyncio
import json
import os
import stat
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from aiohttp import web

from peercron.cli import options, progress
from peercron.cli.administration import snapshots
from peercron.client.backup_files import read_folder
from peercron.errors import OutcomeUnknown
from peercron.http_api.routes.administration import backups as backup_routes
from peercron.http_api.routes.administration import snapshots as snapshot_routes
from tests.cli.cluster.test_members import Terminal
from tests.cli.conftest import Shell
from tests.client.refused_addresses import REFUSING
from tests.core.state_digest import digest
from tests.formats.wire.test_snapshot_file import HEADER, SMALL, sealed
from tests.http_api.conftest import RESTORED_GENERATION

pytestmark = pytest.mark.usefixtures("idle_time")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """A snapshot of another cluster."""
    path = tmp_path / "old.snapshot"
    path.write_bytes(SMALL)
    return path


def test_save_prints_what_the_snapshot_has(shell: Shell, tmp_path: Path) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    shell.ok("job", "run", "a")
    path = tmp_path / "now.snapshot"
    output = shell.ok("snapshot", "save", str(path))
    rows = {line.split()[0]: " ".join(line.split()[1:]) for line in output.splitlines()}
    assert rows["file"].startswith(str(path))
    assert (rows["checksum"], rows["cluster"]) == ("ok", "peercron")
    assert (rows["jobs"], rows["runs"], rows["keys"], rows["members"]) == ("1", "1", "0", "1")
    assert rows["index"].endswith("generation 1, term 7")
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert shell.ok("snapshot", "inspect", str(path)) == output
    assert os.listdir(tmp_path) == [path.name]


def test_inspect_prints_json(shell: Shell, file: Path) -> None:
    row = shell.json("snapshot", "inspect", str(file))
    assert row == {
        "file": str(file),
        "size": len(SMALL),
        "checksum": "ok",
        "cluster": HEADER.cluster,
        "index": 17,
        "generation": 1,
        "term": 3,
        "version": "0.1.0",
        "jobs": 2,
        "runs": 1,
        "ledger": 4,
        "keys": 1,
        "members": 3,
        "created_at": "2027-01-15T08:00:00.000Z",
    }
    assert shell.ok("snapshot", "inspect", str(file), "-o", "name") == f"{file}\n"


def test_an_existing_file_is_overwritten_only_with_force(shell: Shell, file: Path) -> None:
    result = shell("snapshot", "save", str(file))
    assert (result.exit_code, "--force" in result.stderr) == (1, True)
    assert file.read_bytes() == SMALL
    shell.ok("snapshot", "save", str(file), "--force")
    assert file.read_bytes() != SMALL


def test_an_incomplete_snapshot_is_not_kept(shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No file is created if the snapshot was cut off or changed during the download."""
    path = tmp_path / "now.snapshot"
    for pieces in ([SMALL[:-1]], [SMALL[:600], b"x" + SMALL[601:]]):
        monkeypatch.setattr(snapshot_routes, "file_pieces", lambda *_, pieces=pieces: iter(pieces))
        result = shell("snapshot", "save", str(path))
        assert (result.exit_code, "is damaged" in result.stderr) == (1, True)
        assert os.listdir(tmp_path) == []


def test_a_node_that_hangs_does_not_stop_a_backup_for_ever(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ended = asyncio.Event()

    async def hang(_: web.Request, response: web.StreamResponse, pieces: AsyncIterator[bytes]) -> None:
        await response.write(await anext(pieces))
        await ended.wait()

    monkeypatch.setattr(snapshot_routes, "_send", hang)
    monkeypatch.setattr(snapshots, "SILENCE_S", 0.05)
    result = shell("snapshot", "save", str(tmp_path / "x"))
    shell.loop.call_soon_threadsafe(ended.set)
    assert (result.exit_code, "the response broke off: timed out" in result.stderr) == (4, True)


def test_a_directory_that_does_not_exist_is_reported(shell: Shell, tmp_path: Path) -> None:
    result = shell("snapshot", "save", str(tmp_path / "no" / "such" / "folder"))
    assert (result.exit_code, "cannot write" in result.stderr) == (1, True)


def test_save_and_restore_need_a_node(shell: Shell, tmp_path: Path, file: Path) -> None:
    assert shell("snapshot", "save", str(tmp_path / "x"), "--addr", REFUSING).exit_code == 4
    assert shell("snapshot", "restore", str(file), "--addr", REFUSING).exit_code == 4
    assert os.listdir(tmp_path) == [file.name]


def test_without_a_leader_a_stale_snapshot_can_be_saved(shell: Shell, tmp_path: Path) -> None:
    shell.node.has_leader = False
    path = str(tmp_path / "x")
    assert shell("snapshot", "save", path).exit_code == 4
    shell.ok("snapshot", "save", path, "--stale")


@pytest.mark.parametrize(
    "damaged", [SMALL[:-1], SMALL[:400] + b"x" + SMALL[401:], b""], ids=["cut", "changed", "empty"]
)
def test_a_damaged_file_is_refused(shell: Shell, file: Path, damaged: bytes) -> None:
    file.write_bytes(damaged)
    for command in ("inspect", "restore"):
        result = shell("snapshot", command, str(file))
        assert (result.exit_code, "damaged" in result.stderr, result.stdout) == (1, True, "")
    error = json.loads(shell("snapshot", "inspect", str(file), "-o", "json").stderr)
    assert error["code"] == "snapshot_damaged"
    assert not shell.node.state.jobs


def test_a_file_of_a_newer_version_is_refused(shell: Shell, file: Path) -> None:
    file.write_bytes(sealed(SMALL[:8] + b"\0\0\0\2"))
    result = shell("snapshot", "inspect", str(file))
    assert (result.exit_code, "newer version" in result.stderr) == (1, True)


def test_inspect_asks_no_node(shell: Shell, file: Path) -> None:
    shell.ok("snapshot", "inspect", str(file), "--addr", REFUSING)
    result = shell("snapshot", "inspect", "/nowhere/x")
    assert (result.exit_code, "cannot read /nowhere/x" in result.stderr) == (1, True)


def test_restore_replaces_data_only_with_force(shell: Shell, file: Path) -> None:
    output = shell.ok("snapshot", "restore", str(file))
    assert output.startswith(f"restored    2 jobs, 1 run, 4 slots in the ledger, 1 key of {HEADER.cluster}\n")
    assert "\nwill run  " in output
    assert shell.node.state.generation == RESTORED_GENERATION
    assert shell.json("job", "list")
    before = digest(shell.node.state)
    again = shell("snapshot", "restore", str(file))
    assert (again.exit_code, "restored here before" in again.stderr) == (6, True)
    assert "--force replaces the data of the cluster" in again.stderr
    shell.node.state.index -= 1
    assert digest(shell.node.state) == before
    shell.node.state.index += 1
    assert "peercron member confirm-down w" in " ".join(output.split())
    assert shell.json("snapshot", "restore", "--force", str(file))["generation"] == RESTORED_GENERATION + 1


def test_a_forced_restore_says_what_it_undoes_before_it_asks(
    shell: Shell, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(options, "sys", Terminal)
    taken = shell.json("snapshot", "inspect", str(file))["created_at"][:19].replace("T", " ")
    refused = shell("snapshot", "restore", str(file), "--force", stdin="n\n")
    assert (refused.exit_code, shell.node.state.generation) == (130, 1)
    for fact in (f"taken at {taken} UTC", "2 jobs", "later changes are lost", "may run again"):
        assert fact in refused.stderr
    assert shell("snapshot", "restore", str(file), "--force", "--yes").stderr == ""


def test_on_a_terminal_a_restore_says_first_what_it_does(shell: Shell, file: Path, monkeypatch) -> None:
    terminal = SimpleNamespace(isatty=lambda: True)
    monkeypatch.setattr("peercron.cli.administration.snapshots.sys", SimpleNamespace(stdin=terminal, stdout=terminal))
    output = shell("snapshot", "restore", str(file), "--force", "--yes").output
    assert (output.startswith("will run  "), output.count("will run"), "\nrestored  " in output) == (True, 1, True)


def test_a_restore_without_an_answer_is_sent_to_the_next_node(shell: Shell, file: Path) -> None:
    """The cluster recognizes a repeated snapshot by its content, so the data are replaced only once."""
    tried: list[object] = []
    propose = shell.node.propose

    async def once_unknown(command: object, timeout_s: float, key: str | None = None, by: str = "") -> object:
        tried.append(command)
        if len(tried) == 1:
            raise OutcomeUnknown
        return await propose(command, timeout_s, key)  # type: ignore[arg-type]

    shell.node.propose = once_unknown  # type: ignore[method-assign, assignment]
    shell.ok("snapshot", "restore", str(file), "--addr", f"{REFUSING},{shell.url}")
    assert shell.node.state.generation == RESTORED_GENERATION


@pytest.mark.parametrize(("force", "code", "asked"), [(False, 0, 2), (True, 7, 1)], ids=["repeated", "forced: once"])
def test_a_forced_restore_is_sent_once(
    shell: Shell, file: Path, monkeypatch: pytest.MonkeyPatch, force: bool, code: int, asked: int
) -> None:
    answers: list[Exception] = [OutcomeUnknown()]
    calls: list[None] = []
    restore_snapshot = snapshot_routes.restore_snapshot

    async def first_unknown(*args: object, **more: object) -> object:
        calls.append(None)
        if answers:
            raise answers.pop()
        return await restore_snapshot(*args, **more)  # type: ignore[arg-type]

    monkeypatch.setattr(snapshot_routes, "restore_snapshot", first_unknown)
    flags = ("--force",) if force else ()
    result = shell("snapshot", "restore", str(file), *flags, "--addr", f"{shell.url},{shell.url}")
    assert (result.exit_code, len(calls)) == (code, asked), result.stderr


def test_a_refusal_after_a_lost_answer_leaves_the_outcome_unknown(
    shell: Shell, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The next node refuses the file because the first node has restored it."""
    restore_snapshot = snapshot_routes.restore_snapshot

    async def lose_answer(*args: object, **more: object) -> object:
        await restore_snapshot(*args, **more)  # type: ignore[arg-type]
        raise OutcomeUnknown

    monkeypatch.setattr(snapshot_routes, "restore_snapshot", lose_answer)
    result = shell("snapshot", "restore", str(file), "--addr", f"{shell.url},{shell.url}")
    assert (result.exit_code, "restored here before" in result.stderr) == (7, True)


def test_a_busy_node_refuses_a_restore(shell: Shell, file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(snapshot_routes.AT_ONCE, "restore", 0)
    result = shell("snapshot", "restore", str(file))
    assert (result.exit_code, "already has 0 restores in progress" in result.stderr) == (4, True)


def test_progress_is_shown_on_terminals(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    pieces = [bytes(1024)] * 4

    def shown(label: str, total: int | None) -> str:
        with progress.progress_line(label, total) as counting:
            assert list(counting(pieces)) == list(counting(pieces)) == pieces  # a repeated request begins again
        return capsys.readouterr().err

    assert shown("saving", 4096) == ""
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "80")
    assert "4.0 KiB of 4.0 KiB" in (drawn := shown("sending", 4096))
    assert drawn.endswith("\033[2K"), "the line is erased"
    assert "[bold]saving 4.0 KiB" in shown("[bold]saving", None)


def test_a_snapshot_that_is_too_large_to_restore_is_reported(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshots, "RESTORE_BYTES_MAX", 10)
    result = shell("snapshot", "save", str(tmp_path / "x"))
    assert (result.exit_code, "cannot be restored: it is larger than 10 B" in result.stderr) == (0, True)


def test_the_backups_in_a_directory_are_listed_without_a_node(shell: Shell, tmp_path: Path) -> None:
    folder = tmp_path / "peercron-data" / "7400" / "backups"
    folder.mkdir(parents=True)
    good, bad = (folder / f"20270115T08000{n}Z-n1-0123abcd.snapshot" for n in (0, 1))
    good.write_bytes(SMALL)
    bad.write_bytes(b"\0" * 100)
    (folder / "notes.txt").write_text("text")
    for directory in (folder, folder.parent, folder.parent.parent):
        result = shell("snapshot", "list", str(directory), "-o", "name", PEERCRON_ADDR="")
        assert (result.exit_code, result.stdout, f"{bad} is damaged" in result.stderr) == (0, f"{good}\n", True)
    assert f"peercron snapshot restore {good} --force" in shell.ok("snapshot", "list", str(folder))
    assert shell("snapshot", "list", str(tmp_path / "none")).exit_code == 1


def test_the_backup_of_another_cluster_is_marked_and_not_recommended(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backup_routes, "read_folder", lambda _, origin: read_folder(tmp_path, origin))
    (tmp_path / "20270115T080000Z-n1-0123abcd.snapshot").write_bytes(SMALL)
    shown = shell.ok("snapshot", "list")
    assert (f"{HEADER.cluster} *" in shown, "restore BACKUP --force" in shown) == (True, True)


def test_a_backup_that_no_member_has_is_not_found(shell: Shell) -> None:
    result = shell("snapshot", "restore", "20270115T080000Z-n1-0123abcd.snapshot")
    assert (result.exit_code, "no member lists such a backup" in result.stderr) == (3, True)


def test_a_dry_run_shows_the_slots_and_changes_nothing(shell: Shell, tmp_path: Path) -> None:
    shell.ok("job", "add", "a", "--schedule", "@hourly", "--shell", "true")
    shell.ok("job", "add", "once", "--schedule", "@hourly", "--shell", "true", "--guarantee", "at_most_once")
    shell.ok("snapshot", "save", path := str(tmp_path / "x"))
    shell.node.state.now_ms += 3_601_000
    before, dry_run = digest(shell.node.state), ("snapshot", "restore", path, "--dry-run")
    runs, not_started, _ = (line.split() for line in shell.ok(*dry_run).splitlines())
    assert (runs[:3], not_started[:4]) == (["will", "run", "a"], ["will", "not", "start", "once"])
    assert shell.ok(*dry_run, "-o", "name").split() == runs[-1:]
    assert shell.json(*dry_run, "--paused")["starting"] == {"count": 0, "slots": []}
    assert digest(shell.node.state) == before
    assert shell.ok("snapshot", "restore", path, "--force", "-o", "name") == "2\n"


def test_a_preview_that_fails_does_not_prevent_a_restore(shell: Shell, file: Path, monkeypatch) -> None:
    monkeypatch.setattr(snapshot_routes, "secret_changes", None)
    assert shell("snapshot", "restore", str(file), "--dry-run").exit_code != 0
    result = shell("snapshot", "restore", str(file))
    assert (result.exit_code, shell.node.state.generation) == (0, RESTORED_GENERATION)
    assert "cannot show which slots" in result.stderr
