"""A backfill runs the slots that the schedule would run, and no others."""

from __future__ import annotations

from typing import Any

from peercron.core.commands.calendars import SetCalendar
from tests.cli.conftest import Shell, shell
from tests.http_api.conftest import Site

__all__ = ["shell"]  # Tests use the fixture by its name. Without this line, the import would look unused.
#: Monday to Sunday. The clock of the test node shows 2027-01-15T08:00:00Z.
WEEK = {"from": "2027-01-04T00:00:00Z", "to": "2027-01-10T23:59:59Z"}
CLOSED = SetCalendar("closed", ("sat", "sun", "2027-01-06"))


async def put_job(site: Site, schedule: str = "0 9 * * *") -> None:
    await site.node.propose(CLOSED, timeout_s=1)
    await site.put_job(every=None, schedule=schedule, calendar={"exclude": ["closed"]})


async def fill(site: Site, **more: Any) -> Any:
    return await site.ask("POST", "/v1/jobs/hello:backfill", WEEK | more)


async def test_a_backfill_leaves_out_excluded_days_and_says_why(site: Site) -> None:
    await put_job(site)
    answer = (await fill(site)).json
    assert [slot[8:10] for slot in answer["slots"]] == ["04", "05", "07", "08"]
    assert len(site.node.state.runs) == 4
    assert answer["excluded"] == [
        {"day": day, "reason": f"{day} is in calendar closed, which the job excludes"}
        for day in ("2027-01-06", "2027-01-09", "2027-01-10")
    ]


async def test_force_runs_no_excluded_day(site: Site) -> None:
    await put_job(site)
    answer = await fill(site, force=True, **{"from": "2027-01-09T00:00:00Z"})
    assert (answer.status, answer.json["slots"], len(answer.json["excluded"])) == (200, [], 2)
    assert not site.node.state.runs


async def test_excluded_slots_do_not_count_towards_the_limit(site: Site) -> None:
    await put_job(site, "* * * * * *")
    answer = await fill(site, dry_run=True, **{"from": "2027-01-08T23:59:58Z", "to": "2027-01-11T00:00:01Z"})
    assert (len(answer.json["slots"]), len(answer.json["excluded"])) == (4, 2)


def test_the_command_lists_the_excluded_days(shell: Shell) -> None:
    shell.node_does(shell.node.propose(CLOSED, timeout_s=1))
    job = '[[jobs]]\nname = "hello"\nschedule = "0 9 * * *"\nshell = "true"\ncalendar = {exclude = ["closed"]}'
    shell.ok("apply", "-f", "-", stdin=f'version = 1\nowner = "tests"\n{job}')
    period = ("--from", "2027-01-04", "--to", "2027-01-10T12:00Z")
    lines = shell.ok("job", "backfill", "hello", *period, "--dry-run").splitlines()
    assert lines[4] == "left out: 2027-01-06 is in calendar closed, which the job excludes"
    assert lines[-1] == "4 slots would be run; 3 days left out by calendars"
