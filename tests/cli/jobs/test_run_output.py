"""Commands print the output of a run. If a run succeeds without output, they say so."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.cli.jobs.run_output import _print_silent_success, print_output
from peercron.clock import ManualClock
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import PlaceRun
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import MemberInfo
from peercron.formats.outputs.frames import END_FRAME, frame_of
from peercron.formats.outputs.pieces import Piece
from tests.cli.conftest import Shell
from tests.reserved_ports import free_port


def framed(output: str) -> list[bytes]:
    return [frame_of(Piece(0, output.encode())), END_FRAME]


class _Cluster:
    """Takes the place of a command's options and of the connection to a cluster.

    The cluster has a run with two shards, and each shard has printed a line.
    """

    read_params: Mapping[str, str] = {}
    for_people = True
    clock = ManualClock()

    def connection(self) -> _Cluster:
        return self

    @contextmanager
    def streamed(self, path: str, *_: object) -> Iterator[tuple[dict[str, str], list[bytes]]]:
        yield {}, [END_FRAME] if path == "/v1/runs/1%2F2/log" else framed(path + "\n")

    def get(self, path: str) -> dict[str, Any]:
        shards = [{"id": f"1/2#{n}", "node": f"n{n}"} for n in range(2)]
        return {"id": "1/2", "finished_at": "now", "state": "succeeded", "reason": "", "shards": shards}


def test_the_output_of_each_shard_is_printed(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    options: Any = _Cluster()
    print_output(options, "1/2")
    captured = capfdbinary.readouterr()
    assert captured.out == b"/v1/runs/1%2F2%230/log\n/v1/runs/1%2F2%231/log\n"
    assert captured.err == b"--- 1/2#0  n0\n--- 1/2#1  n1\n"


@pytest.mark.parametrize(
    ("state", "output", "printed"),
    [("succeeded", "", "run 3-0/m6: succeeded without output\n"), ("succeeded", "hello", ""), ("failed", "", "")],
)
def test_only_a_success_without_output_is_reported(
    state: str, output: str, printed: str, capsys: pytest.CaptureFixture[str]
) -> None:
    _print_silent_success({"id": "3-0/m6", "state": state, "output_tail": output})
    assert capsys.readouterr().err == printed


class _RetriedRun(_Cluster):
    """A run that is in its second attempt. At the next read, it has succeeded in its third. No line is finished."""

    def __init__(self) -> None:
        self._run = {"id": "1/2", "finished_at": None, "state": "running", "attempts": [{"n": 1}, {"n": 2}]}

    @contextmanager
    def streamed(self, path: str, query: Any, *_: object) -> Iterator[tuple[dict[str, str], list[bytes]]]:
        self._run |= {"finished_at": "now", "state": "succeeded", "attempts": [{"n": n} for n in (1, 2, 3)]}
        yield {}, framed(f"try {query['attempt']}")

    def get(self, path: str) -> dict[str, Any]:
        return dict(self._run)

    def request(self, method: str, path: str, **_: object) -> SimpleNamespace:
        return SimpleNamespace(json=self.get(path), headers={"peercron-index": "1"})


@pytest.mark.parametrize(("attempt", "printed"), [(None, b"try 2try 3"), (2, b"try 2")])
def test_following_goes_on_with_retries_unless_it_names_an_attempt(
    attempt: int | None, printed: bytes, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    options: Any = _RetriedRun()
    assert print_output(options, "1/2", follow=True, attempt=attempt)
    assert capfdbinary.readouterr().out == printed


def run_with_shards(shell: Shell, *outputs: str) -> str:
    """Return the id of an ended run that had one shard on each of as many nodes as there are outputs."""
    for number in range(2, len(outputs) + 1):
        peer, http = (f"127.0.0.1:{free_port()}" for _ in range(2))
        info = MemberInfo(f"id-n{number}", f"n{number}", peer, http, "east", level=LEVEL)
        shell.node_does(shell.node.do(OpenSession(info, 1)))
    shell.ok("job", "add", "a", "--shell", "true", "--mode", "parallel")
    run_id = shell.ok("job", "run", "a", "-o", "name").strip()
    for number, output in enumerate(outputs):
        shell.node_does(shell.node.do(PlaceRun(f"{run_id}#{number}")))
        shell.node_does(shell.node.finish_attempt(f"{run_id}#{number}", output))
    return run_id


def test_a_time_never_stands_inside_the_unfinished_line_of_another_output(shell: Shell) -> None:
    run_id = run_with_shards(shell, "one", "two\n", "three")
    assert shell.ok("run", "logs", run_id, "--times") == "- one\n- two\n- three\n"
    assert shell.ok("run", "logs", run_id) == "onetwo\nthree"


@pytest.mark.parametrize(
    ("flags", "code", "printed"),
    [(("--grep", "DISK"), 0, "2:disk full\n"), (("--lines", "1"), 0, "a\nb\n"), (("--grep", "other"), 3, "")],
)
def test_lines_are_read_and_found_in_the_shards_of_a_run(
    shell: Shell, flags: tuple[str, ...], code: int, printed: str
) -> None:
    run_id = run_with_shards(shell, "a\ndisk full\n", "b\n")
    result = shell("run", "logs", run_id, *flags)
    assert (result.exit_code, result.stdout) == (code, printed)
    assert f"--- {run_id}#1  n" in result.stderr


def test_a_search_in_a_run_with_many_shards_asks_for_one_of_them(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.cli.jobs.run_output.summary_of_large", lambda run: {"total": 500})
    run_id = run_with_shards(shell, "disk full\n", "b\n")
    result = shell("run", "logs", run_id, "--grep", "disk")
    assert (result.exit_code, result.stdout) == (3, "")
    assert f"peercron run shards {run_id}" in result.stderr
