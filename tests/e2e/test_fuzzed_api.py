"""schemathesis sends valid and invalid requests to each operation of a real node.

The node runs generated commands and calls generated addresses. So it runs as nobody, in a sandbox that has only
loopback, no socket and no process of the machine, and one writable folder.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.openapi_tools.environment import installed
from tests.http_api.openapi_check import DOCUMENT
from tests.style.project_tools import ROOT

NOBODY = 65534
LIMIT_S = 1_800
OPERATIONS = [f"{method.upper()} {path}" for path, methods in DOCUMENT["paths"].items() for method in methods]
PARTS = 4

pytestmark = [
    pytest.mark.root,
    pytest.mark.exhaustive,
    pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("bwrap"), reason="needs root and bubblewrap"),
    pytest.mark.timeout(LIMIT_S + 600),
]


def in_sandbox(folder: Path, *command: str) -> subprocess.CompletedProcess[str]:
    os.chown(folder, NOBODY, NOBODY)
    words = ["bwrap", "--unshare-net", "--unshare-pid", "--unshare-ipc", "--die-with-parent", "--new-session"]
    words += ["--proc", "/proc", "--dev", "/dev", "--bind", str(folder), "/sandbox", "--chdir", "/sandbox"]
    words += ["--perms", "1777", "--size", str(1 << 28), "--tmpfs", "/tmp"]
    system = ("/usr", "/bin", "/lib", "/lib64", "/etc/passwd", "/etc/group", "/etc/ld.so.cache")
    for path in map(Path, (*system, sys.base_prefix, sys.prefix, ROOT / "peercron", ROOT / "tests")):
        words += [word for parent in reversed(path.parents[:-1]) for word in ("--dir", str(parent))]
        words += ["--ro-bind-try", str(path), str(path)]
    words += ["prlimit", "--nproc=1000", f"--fsize={1 << 30}", f"--data={4 << 30}"]
    words += ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--no-new-privs"]
    words += ["--inh-caps=-all", "--bounding-set=-all", *command]
    variables = {"PATH": "/usr/bin:/bin", "HOME": "/sandbox", "TMPDIR": "/sandbox", "PYTHONPATH": str(ROOT)}
    variables |= {"PYTHONHASHSEED": "0"}
    return subprocess.run(words, env=variables, capture_output=True, text=True, check=False, timeout=LIMIT_S)


@pytest.mark.long
@pytest.mark.parametrize("part", range(PARTS))
def test_no_request_crashes_a_handler_or_gets_an_undocumented_answer(tmp_path: Path, part: int) -> None:
    installed()
    rights = in_sandbox(tmp_path, "cat", "/proc/self/status")
    assert f"CapPrm:\t{0:016}" in rights.stdout, rights.stderr
    operations = OPERATIONS[part::PARTS]
    done = in_sandbox(
        tmp_path,
        *(sys.executable, "-m", "tests.e2e.openapi_tools.fuzzed_node"),
        *("--seed=1", "--max-examples=50", "--phases=examples,coverage,fuzzing", "--checks=documented_answer"),
        *("--generation-database=none", "--generation-with-security-parameters=false", "--request-timeout=60"),
        *("--no-shrink", "--continue-on-failure", "--suppress-health-check=all", "--no-color"),
        *(f"--include-name={each}" for each in operations),
    )
    print(done.stdout, done.stderr, flush=True)
    assert done.returncode == 0
    _, crash, details = (tmp_path / "n1.log").read_text(errors="replace").partition("Traceback (most recent call")
    assert not crash, details[:4_000]
    assert sorted((tmp_path / "operations").read_text().splitlines()) == sorted(operations)
