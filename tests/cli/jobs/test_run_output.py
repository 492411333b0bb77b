"""Commands print the output of a run. If a run succeeds without output, they say so."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import pytest

from peercron.cli.jobs.run_output import _print_silent_success, print_output
from peercron.clock import ManualClock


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
        yield {}, [] if path == "/v1/runs/1%2F2/log" else [path.encode() + b"\n"]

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
