"""The notes of runs that have succeeded, in the report, the digest, the problems, the history and the run."""

import pytest

from peercron.alerts.message import _digest_lines
from peercron.core.model.runs import AttemptState
from tests.core.builders import finished

KILLED = 'the node ended 1 process (gzip) that outlived the command (background = "keep" prevents this)'


async def end(site, name, reason, outcome=AttemptState.SUCCEEDED):
    run_id = (await site.run_job(name))["id"]
    await site.node.do(finished(site.node.state.runs[run_id], outcome, reason=reason))
    return run_id


def notes_of(report):
    return [(row["name"], row["run"], row["count"], row["why"]) for row in report["troubles"] if row["what"] == "note"]


@pytest.mark.parametrize(
    ("reason", "note"),
    [
        (KILLED, KILLED),
        ("HTTP 200 OK; note: the body was dropped; note: so was more", "the body was dropped; so was more"),
        ("result dropped: no JSON", "result dropped: no JSON"),
        ("output lost: No space left on device", "output lost: No space left on device"),
    ],
)
async def test_a_note_shows_everywhere_and_makes_nothing_wrong(site, reason, note):
    await site.put_job("backup")
    await end(site, "backup", "note: an earlier one")
    await end(site, "backup", "")
    site.clock.advance(1)
    site.node.state.now_ms = site.clock.wall_ms()
    run_id = await end(site, "backup", reason)
    report, problems = (await site.get("/v1/report")).json, (await site.get("/v1/problems")).json
    assert notes_of(report) == [("default/backup", run_id, 2, note)]
    assert (report["noted"], report["counts"]["succeeded"], report["wrong"]) == (2, 3, False)
    assert (problems["noted"], problems["verdict"]) == (2, "healthy")
    assert [(each["subject"], each["run"], each["count"], each["reason"]) for each in problems["notes"]] == notes_of(
        report
    )
    assert note in _digest_lines(report, "")[1][1]
    assert (await site.get(f"/v1/runs/{run_id}")).json["note"] == note


async def test_only_a_success_that_peercron_has_touched_has_a_note(site):
    await site.put_job("backup")
    ended = [
        await end(site, "backup", "HTTP 200 OK"),
        await end(site, "backup", "1 process (nginx) went on in the background when the command exited"),
        await end(site, "backup", f"exit code 1; {KILLED}", AttemptState.FAILED),
    ]
    report = (await site.get("/v1/report")).json
    assert (report["noted"], notes_of(report)) == (0, [])
    assert ["note" in (await site.get(f"/v1/runs/{each}")).json for each in ended] == [False] * 3


async def test_the_note_of_a_shard_is_that_of_its_run(site):
    await site.ask("POST", "/v1/jobs", {"name": "rotate", "mode": "parallel", "shell": "true"})
    run_id = (await site.run_job("rotate"))["id"]
    for shard in [run for run in site.node.state.runs.values() if run.parent]:
        await site.node.do(finished(shard, reason=KILLED))
    assert notes_of((await site.get("/v1/report")).json) == [("default/rotate", run_id, 1, f"on n1: {KILLED}")]
    assert (await site.get(f"/v1/runs/{run_id}")).json["note"] == f"on n1: {KILLED}"


async def test_all_notes_are_counted_if_some_jobs_are_not_named(site, monkeypatch):
    monkeypatch.setattr("peercron.overview.activity.remarkable_runs.NOTES_NAMED", 2)
    for name in "abc":
        await site.put_job(name)
        await end(site, name, KILLED)
    report = (await site.get("/v1/report")).json
    assert (report["noted"], len(notes_of(report))) == (3, 2)
