"""A search without gaps has a whole file, or a record of silence, for each attempt of its period."""

import os
import sqlite3
from contextlib import closing

import pytest

from peercron.core.commands.members import ExpireSession
from peercron.errors import Refused
from peercron.execution.outputs import segments
from peercron.execution.outputs.output import Output
from peercron.execution.process_attempts import file_stem
from peercron.views.json_rows import instant
from tests.http_api.conftest import NOW_MS
from tests.outputs.copies import test_output_replication as replication
from tests.outputs.copies.test_output_replication import forget_runs_of_n1

members = replication.members
HOUR_MS = 3_600_000


async def gaps(members, since_ms=HOUR_MS, job="*"):
    found = (await members["n2"].get(f"/v1/logs?text=disk&since={instant(since_ms)}&job={job}")).json
    assert bool(found["unsearched"]) == bool(found["gaps"])
    return " ".join(gap["why"] for gap in found["gaps"])


async def older_run(members):
    await members["n2"].get("/v1/history")
    _, path = await members.run("n1")
    await forget_runs_of_n1(members)
    assert await gaps(members) == ""
    return path


def change_history(members, script):
    with closing(sqlite3.connect(members["n2"].node.history.file.path, isolation_level=None)) as history:
        history.executescript(script)


def remove(path):
    for file in path.parent.glob(f"{path.name}*"):
        file.unlink()


async def live_output(members):
    await members["n1"].put_job("live", nodes=["n1"])
    run_id = (await members["n1"].run_job("live"))["id"]
    (folder := members.folder / "n1" / "output").mkdir(parents=True, exist_ok=True)
    return folder / f"{file_stem(run_id, await members['n1'].node.start_attempt(run_id))}.log"


async def test_a_run_without_a_file_and_without_a_count_is_called_unknown(members):
    path = await older_run(members)
    change_history(members, "UPDATE runs SET outputs = NULL WHERE outputs")
    assert await gaps(members) == ""
    remove(path)
    assert "unknown" in await gaps(members)
    assert await gaps(members, NOW_MS + HOUR_MS) == await gaps(members, job="other") == ""


async def test_an_attempt_from_before_the_period_does_not_hide_a_later_one(members):
    path = await older_run(members)
    change_history(members, "UPDATE runs SET attempts = 2, outputs = 2, started_ms = 1 WHERE outputs")
    (first := path.with_name(f"1-{path.name.partition('-')[2]}")).write_text("first\n")
    os.utime(first, (1, 1))
    assert await gaps(members) == ""
    remove(path)
    assert await gaps(members)


@pytest.mark.parametrize(
    "record",
    [
        "INSERT INTO gaps VALUES (0, {}, 1)",
        "UPDATE jobs SET dropped_ms = {}",
        "INSERT INTO about (key, value) VALUES ('dropped_ms', {})",
    ],
)
async def test_runs_that_the_history_lacks_are_called_unknown(members, record):
    remove(await older_run(members))
    await members.run("n3")
    await gaps(members)
    change_history(members, f"UPDATE runs SET outputs = 0; {record.format(NOW_MS + 60_000)}")
    assert "unknown" in await gaps(members)
    assert await gaps(members, NOW_MS + HOUR_MS) == await gaps(members, job="on-n3") == ""


async def test_a_node_without_a_history_vouches_only_for_the_runs_in_the_state(members, monkeypatch):
    async def refuse(_):
        raise Refused("not_found", "this node keeps no history", 0)

    monkeypatch.setattr(members["n2"].node.history, "ask", refuse)
    await members.run("n1")
    assert await gaps(members) == ""
    await forget_runs_of_n1(members)
    assert "keeps no history" in await gaps(members)


@pytest.mark.parametrize(("before", "call"), [(b"", "_create"), (b"fine\n", "_write_all")])
@pytest.mark.parametrize("ends_with_room", [False, True])
async def test_a_run_that_has_met_a_full_disk_is_named_until_its_output_has_caught_up(
    members, before, call, ends_with_room
):
    def fail(*_):
        raise OSError(28, "No space left on device")

    (output := Output(str(path := await live_output(members)))).write(before)
    assert await gaps(members) == ""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(segments, call, fail)
        output.write(b"disk full\n")
    assert "could not write" in await gaps(members)
    with pytest.MonkeyPatch.context() as patch:
        if not ends_with_room:
            patch.setattr(segments, "_write_all", fail)
        output.finish()
    if ends_with_room:
        assert (await gaps(members), path.read_bytes()) == ("", before + b"disk full\n")
    else:
        assert "could not write" in await gaps(members)


async def test_a_live_run_whose_file_was_deleted_is_named(members):
    (output := Output(str(path := await live_output(members)))).write(b"disk full\n")
    remove(path)
    assert "deleted" in await gaps(members)
    output.finish()


async def test_a_member_that_is_cut_off_may_have_run_its_slices(members):
    await members["n1"].put_job("sliced", mode="slice", slice="1m", nodes=["n1", "n2"])
    await members.do(ExpireSession("id-n3", 1))
    assert await gaps(members) == ""
    await members.do(ExpireSession("id-n1", 1))
    assert "unknown" in await gaps(members)
    assert await gaps(members, job="other") == ""
