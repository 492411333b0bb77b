"""A forked node is the same, whichever test has needed the launcher first."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.e2e.node_launcher import ROOT
from tests.e2e.processes import START_S

#: The first test changes its process and asks for a fork. The fork of the next test prints where it finds modules.
TWO_TESTS = """
import sys
import pytest
from tests.e2e.node_launcher import fork_node

folder, *release = sys.argv[1:]
with pytest.MonkeyPatch.context() as first_test:
    first_test.{change}
    assert fork_node(["this"], 2, release=release).wait() == 0
assert fork_node(["site"], 1, release=release).wait() == 0
"""


@pytest.mark.parametrize("release", [(), ("PYTHONUTF8=1",)], ids=["this", "release"])
@pytest.mark.parametrize("change", ["chdir(folder)", "setenv('PYTHONPATH', folder)"], ids=["folder", "variable"])
def test_the_launcher_inherits_nothing_from_the_first_test(tmp_path, change, release):
    (tmp_path / "aiohttp.py").write_text("raise SystemExit('a module of the first test')", encoding="utf-8")
    command = [sys.executable, "-c", TWO_TESTS.format(change=change), str(tmp_path), *release]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=START_S, check=False)
    assert ended.returncode == 0, ended.stderr
    assert "sys.path" in ended.stdout
    assert str(tmp_path) not in ended.stdout
