from __future__ import annotations

import os
from pathlib import Path

from peercron.core.model.policies import KEEP_AS_NODE, Keep
from peercron.execution.outputs.retention import prune, remove_expired


def test_a_job_that_writes_much_removes_no_output_of_others(tmp_path: Path) -> None:
    def write(job: str, token: int, size: int) -> str:
        path = tmp_path / f"{token}-{job}%2F{token}.log"
        path.write_bytes(b"x" * size)
        os.utime(path, (token, token))
        return path.name

    quiet = [write("quiet", token, 10) for token in (1, 2)]
    chatty = [write("chatty", token, 400) for token in range(3, 10)]
    other = write("other", 10, 500)
    assert prune(tmp_path, keep=(), files_max=100, bytes_max=1_000) == 6
    assert {path.name for path in tmp_path.iterdir()} == {*quiet, chatty[-1], other}
    often = [write("often", token, 0) for token in range(20, 40)]
    assert prune(tmp_path, keep=(), files_max=6, bytes_max=1_000) == 18
    assert {path.name for path in tmp_path.iterdir()} == {*quiet, chatty[-1], other, *often[-2:]}


def test_pruning_removes_the_oldest_files_but_not_those_in_use(tmp_path: Path) -> None:
    for n in range(10):
        (tmp_path / str(n)).write_bytes(b"x" * 100)
        os.utime(tmp_path / str(n), (n, n))
    assert prune(tmp_path, keep={"0"}, files_max=5, bytes_max=10_000) == 4
    assert sorted(path.name for path in tmp_path.iterdir()) == ["0", "5", "6", "7", "8", "9"]
    assert prune(tmp_path, keep={"0"}, files_max=5, bytes_max=250) == 3
    assert sorted(path.name for path in tmp_path.iterdir()) == ["0", "8", "9"]


def test_outputs_are_removed_by_age_and_by_the_limits_of_their_job(tmp_path: Path) -> None:
    def write(job: str, at_s: int) -> str:
        path = tmp_path / f"{at_s}-{job}%2F{at_s}.log"
        path.write_bytes(b"x" * 10)
        os.utime(path, (at_s, at_s))
        return path.name

    names = {job: [write(job, at_s) for at_s in (100, 200, 300)] for job in ("plain", "long", "short", "small")}
    own = {"long": Keep(output_ms=400_000), "short": Keep(output_ms=101_000), "small": Keep(output_bytes_max=15)}
    live = names["plain"][0]
    removed = remove_expired(
        tmp_path, keep={live}, now_ms=301_000, keep_ms=150_000, limits_of=lambda uid: own.get(uid, KEEP_AS_NODE)
    )
    left = {path.name for path in tmp_path.iterdir()}
    assert left == {*names["plain"], *names["long"], *names["short"][1:], names["small"][2]}
    assert removed == 3
    for keep_ms, count in ((0, 0), (1, len(left) - 1)):
        limits = {"now_ms": 10**9, "keep_ms": keep_ms}
        assert remove_expired(tmp_path, keep={live}, **limits, limits_of=lambda _: KEEP_AS_NODE) == count


def test_the_next_file_is_that_of_the_job_that_has_most_left(tmp_path: Path) -> None:
    sizes = {"1-a%2F1.log": 5, "2-a%2F2.log": 5, "3-a%2F3.log": 5, "4-b%2F4.log": 4, "5-b%2F5.log": 4, "6-c%2F6.log": 9}
    for at_s, (name, size) in enumerate(sizes.items()):
        (tmp_path / name).write_bytes(b"x" * size)
        os.utime(tmp_path / name, (at_s, at_s))
    assert prune(tmp_path, keep=(), files_max=100, bytes_max=9) == 4
    assert {path.name for path in tmp_path.iterdir()} == {"3-a%2F3.log", "5-b%2F5.log"}


def test_a_job_whose_outputs_have_all_expired_may_also_have_a_size_limit(tmp_path: Path) -> None:
    (tmp_path / "1-a%2F1.log").write_text("x")
    own = Keep(output_ms=1, output_bytes_max=1)
    assert remove_expired(tmp_path, keep=(), now_ms=10**15, keep_ms=0, limits_of=lambda _: own) == 1
