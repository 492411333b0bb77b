"""Python itself decides here whether it stores bytecode."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.processes

PROGRAM = """
import sys
import peercron.views.findings
sys.pycache_prefix, sys.dont_write_bytecode = sys.argv[1], sys.argv[2] == "no"
from peercron.doctor.node.bytecode import bytecode_findings
print(*(each.check for each in bytecode_findings("node a")))
"""


def test_doctor_notes_bytecode_that_is_missing_and_is_not_stored(tmp_path):
    def checks(may_store):
        command = [sys.executable, "-c", PROGRAM, os.fspath(tmp_path), may_store]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()

    assert [checks(may_store) for may_store in ("no", "yes", "no")] == [["no_bytecode"], [], []]
