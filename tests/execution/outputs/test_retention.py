from __future__ import annotations

import os
from pathlib import Path

import pytest

from peercron.core.model.policies import KEEP_AS_NODE, Keep
from peercron.execution.outputs.retention import prune, remove_expired
from peercron.execution.outputs.segments import TIMES_SUFFIX, parse_name, segment_path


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


def write_segments(folder: Path, job: str, token: int, count: int) -> str:
    """Write an output whose segments have 100 bytes with their times. A higher token is newer."""
    name = f"{token}-{job}%2F1.log"
    for number in range(count):
        for suffix, size in (("", 92), (TIMES_SUFFIX, 8)):
            path = Path(segment_path(str(folder / name), number) + suffix)
            path.write_bytes(b"x" * size)
            os.utime(path, (token * 1_000 + number,) * 2)
    return name


def segments_in(folder: Path) -> dict[int, list[int]]:
    """Return the numbers of the segments of each token, and check that each has its times."""
    files = sorted(filter(None, map(parse_name, os.listdir(folder))))
    assert [(*each[:2], True) for each in files[::2]] == files[1::2]
    found: dict[int, list[int]] = {}
    for name, number, _ in files[::2]:
        found.setdefault(int(name.partition("-")[0]), []).append(number)
    return found


def test_an_output_counts_once_and_is_removed_with_all_its_files(tmp_path: Path) -> None:
    for token in (1, 2, 3):
        write_segments(tmp_path, "a", token, 4)
    assert prune(tmp_path, keep=(), files_max=2, bytes_max=800) == 1
    assert segments_in(tmp_path) == {2: [0, 1, 2, 3], 3: [0, 1, 2, 3]}
    remove_expired(tmp_path, keep=(), now_ms=3_004_000, keep_ms=1_500, limits_of=lambda _: KEEP_AS_NODE)
    assert segments_in(tmp_path) == {3: [0, 1, 2, 3]}, "its age is that of its last byte"


@pytest.mark.parametrize(("is_live", "left"), [(False, [0, *range(45, 50)]), (True, [0, *range(42, 50)])])
def test_a_talkative_attempt_loses_its_middle_and_others_nothing(
    tmp_path: Path, is_live: bool, left: list[int]
) -> None:
    write_segments(tmp_path, "quiet", 1, 4)
    write_segments(tmp_path, "talkative", 2, 1)
    name = write_segments(tmp_path, "talkative", 3, 50)
    prune(tmp_path, keep=[name] * is_live, files_max=9, bytes_max=1_100)
    assert segments_in(tmp_path) == {1: [0, 1, 2, 3], 2: [0], 3: left}


@pytest.mark.parametrize(
    ("bytes_max", "left"),
    [
        (1_600, {1: [0, 3, 4], 2: [0, 2, 3, 4], 3: [*range(9)]}),
        (1_200, {2: [0, 3, 4], 3: [*range(9)]}),
        (900, {2: [0, 3, 4], 3: [0, *range(4, 9)]}),
        (300, {3: [0, 7, 8]}),
        (299, {}),
    ],
)
def test_a_job_gives_up_earlier_middles_first_and_the_ends_of_its_newest_output_last(
    tmp_path: Path, bytes_max: int, left: dict[int, list[int]]
) -> None:
    for token, count in ((1, 5), (2, 5), (3, 9)):
        write_segments(tmp_path, "a", token, count)
    prune(tmp_path, keep=(), files_max=9, bytes_max=bytes_max)
    assert segments_in(tmp_path) == left


def test_the_limit_of_a_job_spares_the_ends_of_its_live_outputs_and_of_the_newest_one(tmp_path: Path) -> None:
    *_, live = (write_segments(tmp_path, "a", token, 6) for token in (1, 2, 3))
    remove_expired(tmp_path, keep={live}, now_ms=0, keep_ms=0, limits_of=lambda _: Keep(output_bytes_max=1))
    assert segments_in(tmp_path) == {2: [0, 4, 5], 3: [0, 4, 5]}
