"""Runs `peercron service` against a folder, with programs that only record their calls."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from peercron.cli.root import cli
from peercron.cli.service import host as hosts
from peercron.cli.service.env_files import read_variables


class RecordingHost(hosts.Host):
    """The host `a`."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.path("/run/systemd/system").mkdir(parents=True)
        scripts = root.parent / "venv" / "bin"
        scripts.mkdir(parents=True)
        (scripts / "peercron").touch()
        self.python, self.scripts = f"{scripts}/python", str(scripts)
        self.calls: list[str] = []
        #: Calls that begin with one of these texts fail.
        self.failing = {"getent"}
        self.listening: set[str] = set()
        self.version, self.as_root = 252, True
        self.status = "member a, leader a, term 1"

    def attempt(self, *command: str, user: str = "") -> subprocess.CompletedProcess[str]:
        line = " ".join(command)
        self.calls.append(line)
        if command[0] == "useradd":
            self.failing.discard("getent")
        outputs = {
            "systemctl --version": f"systemd {self.version} (1)\n",
            "systemctl show": f"ActiveState=active\nStatusText={self.status}\n",
            "journalctl": "the last line of the log\n",
        }
        output = next((text for start, text in outputs.items() if line.startswith(start)), "")
        return subprocess.CompletedProcess(command, int(line.startswith(tuple(self.failing))), output, "denied")

    def is_root(self) -> bool:
        return self.as_root

    def is_local(self, name: str) -> bool:
        return name in ("a", "127.0.0.1", "::1")

    is_bindable = is_local

    def is_listening(self, address: str) -> bool:
        return address in self.listening

    def pause(self, seconds: float) -> None:
        pass

    def attempt_service(self, *arguments: object, stdin: str | bytes = "") -> Result:
        self.calls.clear()
        return CliRunner().invoke(cli, ["service", *map(str, arguments)], input=stdin, catch_exceptions=False)

    def install(self, *arguments: object, stdin: str | bytes = "") -> str:
        result = self.attempt_service("install", *arguments, stdin=stdin)
        assert result.exit_code == 0, result.output
        return result.output

    def refusal(self, *arguments: object, stdin: str | bytes = "") -> str:
        """Return the output of an installation that must fail, and change nothing."""
        before = self.files()
        result = self.attempt_service("install", *arguments, stdin=stdin)
        assert result.exit_code != 0
        assert (self.files(), self.changes()) == (before, [])
        return result.output

    def changes(self) -> list[str]:
        """Return the calls of the last command that change something."""
        reading = ("systemctl --version", "systemctl show", "getent", "sh -c test", "journalctl", self.python)
        return [call for call in self.calls if not call.startswith(reading)]

    def files(self) -> dict[str, tuple[int, bytes]]:
        paths = (path for path in self.root.rglob("*") if path.is_file())
        return {f"/{path.relative_to(self.root)}": (path.stat().st_mode & 0o777, path.read_bytes()) for path in paths}

    def variables(self, name: str = "peercron") -> dict[str, str]:
        return read_variables(self.read_text(f"/etc/peercron/{name}.env"))


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RecordingHost:
    found = RecordingHost(tmp_path / "root")
    monkeypatch.setattr(hosts, "this_host", lambda: found)
    return found
