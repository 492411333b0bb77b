"""The command of the manual copies the history file while its node writes without a pause."""

from __future__ import annotations

import re
import sqlite3
import subprocess
import threading
from contextlib import closing
from pathlib import Path

from peercron.clock import ManualClock
from peercron.node.history.history_file import HistoryFile, Retention
from tests.node.history.rows import MONDAY, row

MANUAL = Path(__file__).parents[2] / "docs" / "recovery.md"
#: The file is so large that the writer commits many times during one copy.
ROWS, TEXT = 20_000, "x" * 900
COPY_S_MAX = 20


def test_the_command_of_the_manual_ends_beside_a_busy_writer(tmp_path: Path) -> None:
    (command,) = re.findall(r"^sudo -u peercron (sh -c .*sqlite3 .*)$", MANUAL.read_text(), re.MULTILINE)
    command = command.replace("/var/lib/peercron", str(tmp_path)).replace("/srv/backup", str(tmp_path))
    file = HistoryFile(tmp_path / "history" / "runs.db", "c-1", Retention(), ManualClock().monotonic, durable=False)
    has_ended = threading.Event()

    def write() -> None:
        for n in range(10_000_000):
            if has_ended.is_set():
                return
            file.add([row(MONDAY + ROWS + n % 1_000, "busy")], MONDAY + n)

    with closing(file):
        file.open()
        file.add(row(MONDAY + n, "job", reason=TEXT, last_line=TEXT) for n in range(ROWS))
        (writer := threading.Thread(target=write)).start()
        try:
            done = subprocess.run(["timeout", str(COPY_S_MAX), "sh", "-c", command], capture_output=True, check=False)
        finally:
            has_ended.set()
            writer.join()
    assert (done.returncode, done.stderr) == (0, b"")
    (copy,) = tmp_path.glob("runs*.db")
    with closing(sqlite3.connect(copy)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchone() == ("ok",)
        assert connection.execute("SELECT count(*) FROM runs").fetchone()[0] >= ROWS
    assert copy.stat().st_mode & 0o777 == 0o600
