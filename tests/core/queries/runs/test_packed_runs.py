"""History: packed rows are unpacked unchanged, found by their id, and listed newest first."""

from __future__ import annotations

import json
from dataclasses import astuple, replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.apply.runs import runs
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import DeleteJob
from peercron.core.commands.runs import RunJob
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import Attempt, AttemptState, LedgerEntry, Run, RunState, Shard
from peercron.core.queries.runs import lookups as run_queries
from peercron.core.queries.runs import packed_runs
from tests.core.builders import NOW, cluster, done, finished, put, run_row, started
from tests.formats.wire.random_rows import values

KEY = "default/job"


@st.composite
def names(draw: st.DrawFn) -> tuple[str, int, bool]:
    """Draw (run id, slot, manual) as `apply` creates them."""
    slot_ms, kind = draw(st.integers(0, 2**53)), draw(st.sampled_from(("", "m", "e")))
    return f"a1/{f'{kind}{draw(st.integers(1, 2**53))}' if kind else slot_ms}", slot_ms, kind == "m"


@given(names(), values(Run))
def test_a_packed_run_is_unpacked_unchanged(name: tuple[str, int, bool], row: Run) -> None:
    run_id, slot_ms, manual = name
    row = replace(
        row, id=run_id, job_uid="a1", job_key=KEY, slot_ms=slot_ms, manual=manual, definition=None, checkpoint=b""
    )
    packed = packed_runs.pack_run(row)
    assert packed_runs.unpack_run("a1", KEY, packed) == row
    assert packed_runs.is_of(run_id, packed)
    # The code below packs the run in a simpler way. `pack_run` must have written the same bytes.
    attempts = [_plain(attempt) for attempt in row.attempts]
    named = run_id.partition("/")[2].removeprefix(str(slot_ms))
    fields = [named, slot_ms, row.state, row.created_ms, attempts, row.finished_ms, row.reason]
    outer = [astuple(replace(shard, attempts=())) for shard in row.ended]
    shards = [
        [*plain[:3], [_of_shard(attempt) for attempt in shard.attempts], *plain[4:]]
        for plain, shard in zip(outer, row.ended, strict=True)
    ]
    newer = [row.params, row.not_before_ms, row.cause, row.delivery, row.parent, row.shard, row.member]
    newer += [row.shards, shards, row.barrier_by_ms, row.opened_ms, row.posted, row.payload_bytes, row.flow]
    newer += [row.absent, row.earlier, row.revision_number]
    newer += [row.is_repair, row.is_forced, row.origin, row.done_by, row.failed_on]
    newest = [(row.given_count, -1), (row.inherited, None), (row.signature_defaults, None), (row.elements, None)]
    newest += [(row.list_source, ()), (row.part_results, ()), (row.keeps_successes, False), (row.elements_are_json, ())]
    newest += [(row.stays_on, ""), (row.is_held, False)]
    while newest and newest[-1][0] == newest[-1][1]:
        newest.pop()
    newer = [*newer, *(value for value, _ in newest)] if newest else _without_defaults(newer)
    plain = json.dumps([*fields, int(row.cancel_requested), *newer], separators=(",", ":"), ensure_ascii=False)
    assert packed == plain.encode()


def _plain(attempt: Attempt) -> list[Any]:
    """Return the fields of an attempt as they are packed. Newer fields at the end are left out if they are not set."""
    fields = astuple(attempt)
    return [*fields[:12], *_without_defaults(list(fields[12:]))]


def _of_shard(attempt: Attempt) -> list[Any]:
    """Return the fields of a shard's attempt as they are packed. All fields of release 0.2.0 are always among them."""
    fields = astuple(attempt)
    return [*fields[:13], *_without_defaults(list(fields[13:]))]


def _without_defaults(newer: list[object]) -> list[object]:
    """Remove fields from the end of the list, as long as the last field has its default value."""
    while newer and not newer[-1]:
        newer.pop()
    return newer


@given(names(), values(LedgerEntry))
def test_a_packed_entry_is_unpacked_unchanged(name: tuple[str, int, bool], entry: LedgerEntry) -> None:
    run_id, slot_ms, manual = name
    entry = replace(entry, run_id=run_id, slot_ms=slot_ms, manual=manual)
    packed = packed_runs.pack_entry(entry)
    assert packed_runs.unpack_entry("a1", packed) == entry
    assert packed_runs.is_of(run_id, packed)
    assert [outcome for outcome in RunState if packed_runs.has_outcome(packed, outcome)] == [entry.outcome]
    state = ClusterState(ledger={"a1": (packed,)})
    since = [run_queries.packed_since(state, "a1", entry.decided_ms + later) for later in (-1, 0, 1)]
    assert since == [(packed,), (packed,), ()]


def test_lone_surrogates_can_be_packed() -> None:
    state = cluster("a")
    put(state)
    done(state, RunJob("default/job"))
    (live,) = state.runs.values()
    done(state, finished(live, reason="half a \ud800 pair"))
    assert run_row(state, live.id).reason == "half a \ud800 pair"


def test_the_duration_of_the_last_run_begins_with_its_first_start() -> None:
    state = cluster("a")
    put(state)
    (uid,) = state.jobs
    assert run_queries.duration_of_last_run(state, uid) is None
    done(state, RunJob("default/job"))
    (live,) = state.runs.values()
    done(state, started(live))
    done(state, finished(live), NOW + 1_500)
    assert run_queries.duration_of_last_run(state, uid) == 1_500


@pytest.mark.parametrize(
    "like", ["{}", "{},1", '{}"', "", "/", "m", "nobody/1", "{0}x", "x{0}", "{0}" + 2_000 * "#", '{0},"succeeded"']
)
def test_a_run_is_found_only_by_its_full_id(like: str) -> None:
    state = cluster("a")
    put(state, overlap=Overlap.ALLOW)
    for _ in range(3):
        done(state, RunJob("default/job"))
        done(state, finished(next(iter(state.runs.values()))))
    wanted = next(run_queries.runs_of(state, next(iter(state.jobs)))).id
    found, entry = run_queries.find_run(state, like.format(wanted)), run_queries.find_entry(state, like.format(wanted))
    assert (found.id if found else None) == (wanted if like == "{}" else None)
    assert (entry.run_id if entry else None) == (wanted if like == "{}" else None)


def listed(state: ClusterState) -> list[str]:
    return [row.id for row in run_queries.recent_runs(state)]


def test_runs_over_all_jobs_are_listed_newest_first(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (run_queries, runs):
        monkeypatch.setattr(module, "RECENT_RUNS_KEPT", 4)
    state, made = cluster("a"), list[str]()
    put(state, "long")
    for n in range(7):
        job = "long" if n == 1 else f"job-{n}"
        put(state, job)
        made.append(str(done(state, RunJob(f"default/{job}")).value))
        if job != "long":
            done(state, finished(state.runs[made[-1]]))
        # A live run is listed even if many newer runs exist.
        assert listed(state) == [*made[-4:][::-1], *(made[1:2] if n > 4 else ())]
    assert len(state.recent_runs) == 4


def test_dropped_runs_are_not_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ledger, "DELETED_JOBS_KEPT", 0)
    state = cluster("a")
    for name in ("a", "b"):
        put(state, name)
        done(state, RunJob(f"default/{name}"))
        done(state, finished(next(iter(state.runs.values()))))
    done(state, DeleteJob("default/a"))
    assert [row.job_key for row in run_queries.recent_runs(state)] == ["default/b"]


def test_pages_of_runs_follow_one_another_while_runs_come_and_go(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (run_queries, runs):
        monkeypatch.setattr(module, "RECENT_RUNS_KEPT", 4)
    state = cluster("a")
    put(state, overlap=Overlap.ALLOW)
    ids = [str(done(state, RunJob("default/job"), NOW + n).value) for n in range(8)]
    assert [run.id for run in run_queries.recent_runs(state)] == ids[::-1]
    for border in range(8):
        places = [place for place, _ in run_queries.placed_runs(state)]
        assert [run.id for _, run in run_queries.placed_runs(state, places[border])] == ids[::-1][border + 1 :]
    newest, oldest_recent, older = places[0], places[3], places[5]
    done(state, finished(state.runs[older.run_id]))
    ids.remove(older.run_id)
    ids += [str(done(state, RunJob("default/job"), NOW + 10 + n).value) for n in range(6)]
    for place, count in ((newest, 6), (oldest_recent, 3), (older, 2)):
        assert [run.id for _, run in run_queries.placed_runs(state, place)] == ids[:count][::-1]


def test_pages_of_runs_that_were_created_at_one_instant_are_complete(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (run_queries, runs):
        monkeypatch.setattr(module, "RECENT_RUNS_KEPT", 4)
    state = cluster("a")
    put(state, overlap=Overlap.ALLOW)
    for _ in range(8):
        done(state, RunJob("default/job"))
    places = [place for place, _ in run_queries.placed_runs(state)]
    for n, border in enumerate(places, 1):
        assert [place for place, _ in run_queries.placed_runs(state, border)] == places[n:]


def test_the_ended_shards_of_a_run_are_found_as_runs() -> None:
    lost = Attempt(1, "id-b", 1, 7, AttemptState.LOST, NOW, started_ms=NOW + 2)
    first = Attempt(1, "id-a", 1, 6, AttemptState.SUCCEEDED, NOW, started_ms=NOW + 1)
    shards = (
        Shard(1, "id-b", RunState.LOST, (lost,), NOW + 9, "gone"),
        Shard(0, "id-a", RunState.SUCCEEDED, (first,), NOW + 5, ""),
    )
    parent = Run("1/5", "1", KEY, 5, False, RunState.LOST, NOW, finished_ms=NOW + 9, shards=2, ended=shards)
    state = ClusterState(deleted_jobs={"1": KEY}, ended_runs={"1": (packed_runs.pack_run(parent),)})
    assert run_queries.find_run(state, "1/5") == parent
    assert run_queries.find_run(state, "1/5#1") == Run(
        "1/5#1",
        "1",
        KEY,
        5,
        False,
        RunState.LOST,
        NOW,
        (lost,),
        NOW + 9,
        "gone",
        parent="1/5",
        shard=1,
        member="id-b",
        shards=2,
    )
    assert [run_queries.find_run(state, run_id) for run_id in ("1/5#2", "1/6#0", "1/5#")] == [None, None, None]
    assert run_queries.duration_of_last_run(state, "1") == 8


def test_a_run_that_never_started_has_no_duration() -> None:
    skipped = Run("1/5", "1", KEY, 5, False, RunState.CANCELLED, NOW, finished_ms=NOW + 9)
    state = ClusterState(deleted_jobs={"1": KEY}, ended_runs={"1": (packed_runs.pack_run(skipped),)})
    assert run_queries.duration_of_last_run(state, "1") is None


def test_release_0_2_0_can_read_the_shards_of_a_packed_run() -> None:
    """Release 0.2.0 reads exactly 13 fields of an attempt."""
    attempt = Attempt(1, "id-a", 1, 5, AttemptState.SUCCEEDED, NOW, NOW, NOW, 0)
    shard = Shard(0, "id-a", RunState.SUCCEEDED, (attempt,), NOW, "")
    packed = packed_runs.pack_run(Run("a1/1", "a1", KEY, 1, False, RunState.SUCCEEDED, NOW, shards=1, ended=(shard,)))
    ((_, _, _, ((*fields,),), _, _),) = next(part for part in json.loads(packed) if part and isinstance(part, list))
    assert fields == [1, "id-a", 1, 5, "succeeded", NOW, NOW, NOW, 0, "", "", "", ""]
