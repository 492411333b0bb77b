"""All demo commands in README.md and docs/ work as written, in order."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.style.docs_pages import PAGES, code_blocks, demo_script
from tests.system.processes import wait_for

DEMO_PAGES = [page for page in PAGES if any(block.on_demo for block in code_blocks(page))]
#: README.md first, then the pages in the order in which README.md lists them.
DEMO_PAGES.sort(key=lambda page: PAGES["README.md"].rfind(f"({page})"))
START_S = 60
PAGE_S = 300

pytestmark = pytest.mark.timeout(len(DEMO_PAGES) * PAGE_S)


@pytest.fixture
def demo_address(tmp_path: Path) -> Iterator[str]:
    """Start the demo in tmp_path, yield the HTTP address of its first node, and end the demo."""
    output = tmp_path / "demo.txt"
    with output.open("w") as stdout:
        demo = subprocess.Popen(
            [sys.executable, "-m", "peercron", "demo"],
            cwd=tmp_path,
            stdout=stdout,
            env=os.environ | {"TMPDIR": str(tmp_path)},
        )
    try:
        wait_for(lambda: "open http://" in output.read_text(), "the demo", START_S)
        yield output.read_text().partition("open ")[2].split("/ ")[0]
    finally:
        demo.send_signal(signal.SIGTERM)
        demo.wait()


def test_every_command_of_the_manual_works_in_order(demo_address: str, tmp_path: Path) -> None:
    programs = str(Path(sys.executable).parent)
    environment = os.environ | {"PATH": f"{programs}:{os.environ['PATH']}", "PEERCRON_ADDR": demo_address}
    bash = shutil.which("bash")
    assert bash is not None
    for page in DEMO_PAGES:
        script = demo_script(page).replace("http://127.0.0.1:8400", demo_address)
        done = subprocess.run(
            [bash, "-c", script],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=PAGE_S,
            check=False,
        )
        assert done.returncode == 0, f"{page}:\n{done.stdout[-2_000:]}\n{done.stderr[-2_000:]}"
