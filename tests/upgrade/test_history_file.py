"""Release 0.5.0 and this version can use one history file by turns."""

import os
import subprocess
import sys
from contextlib import closing

import pytest

from peercron.node.history.audit_table import AuditBatch, AuditGap, audit_gaps, count_entries
from peercron.node.history.history_file import HistoryFile, Retention
from peercron.node.history.queries import count_outcomes, count_repeats
from tests.node.history.rows import entry
from tests.upgrade.releases import WITH_WHEEL

pytestmark = pytest.mark.processes

ADD_TWO_RUNS = """
import pathlib, sys
from peercron.core.model.history_rows import HistoryRow
from peercron.node.history.history_file import HistoryFile, Retention
file, uid = HistoryFile(pathlib.Path(sys.argv[1]), "c", Retention(), float), sys.argv[2]
file.open()
file.add([HistoryRow(f"{uid}/{n}", uid, "default/a", n, False, "succeeded", "", n, "n1", n, n) for n in (1, 2)])
file.close()
"""


def test_old_runs_are_kept_and_those_with_several_attempts_may_be_repeats(tmp_path, environment_of) -> None:
    path, release = tmp_path / "runs.db", next(each for each in WITH_WHEEL if each.name == "0.5.0")
    for turn in (1, 2):
        command = [sys.executable, "-c", ADD_TWO_RUNS, str(path), str(turn)]
        subprocess.run(command, env=os.environ | environment_of(release), check=True)
        with closing(HistoryFile(path, "c", Retention(), float)) as file:
            file.open()
            assert file.read(lambda connection: count_outcomes(connection, 0, 9)) == {"succeeded": 2 * turn}
            (repeats,) = file.read(lambda connection: count_repeats(connection, 0, 9))
            assert (repeats.is_certain, repeats.runs) == (False, turn)


def test_the_audit_log_survives_a_downgrade_and_its_gap_is_named(tmp_path, environment_of) -> None:
    release = next(each for each in WITH_WHEEL if each.name == "0.5.0")
    path, command = tmp_path / "runs.db", [sys.executable, "-c", ADD_TWO_RUNS, str(tmp_path / "runs.db"), "1"]
    with closing(HistoryFile(path, "c", Retention(), float)) as file:
        file.open()
        file.add_audit(AuditBatch([entry(1)], 0, 10))
    subprocess.run(command, env=os.environ | environment_of(release), check=True)
    with closing(HistoryFile(path, "c", Retention(), float)) as file:
        file.open()
        file.add_audit(AuditBatch([entry(21)], 20, 21))
        assert file.read(lambda connection: count_entries(connection, (0, 99))) == 2
        assert file.read(audit_gaps) == [AuditGap(11, 20, 0)]
