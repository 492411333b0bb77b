"""A LocalCluster in a script whose file no `import` can name."""

import subprocess
import sys

import pytest

SCRIPT = """
import peercron
from peercron.testing import LocalCluster

@peercron.job
def double(number: int):
    return 2 * number

with LocalCluster(double):
    print(double.enqueue_sync(21).result_sync())
"""


@pytest.mark.processes
def test_the_jobs_of_a_script_run_whatever_its_name(tmp_path):
    (script := tmp_path / "01-check.py").write_text(SCRIPT, encoding="utf-8")
    done = subprocess.run([sys.executable, script], capture_output=True, text=True, timeout=60, check=False)
    assert (done.stdout, done.stderr) == ("42\n", "")
