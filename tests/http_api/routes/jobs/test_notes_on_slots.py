"""`calendar set`, `plan` and an edit say which slots they concern. The node's clock shows 2027-01-15T08:00:00Z."""

from __future__ import annotations

from peercron.previews import calendar_preview
from tests.cli.conftest import Shell, shell
from tests.http_api.conftest import Site

__all__ = ["shell"]  # Tests use the fixture by its name. Without this line, the import would look unused.
JOB = {"every": None, "schedule": "0 7 16 * *", "calendar": {"exclude": ["closed"], "move": "previous"}}
FILE = 'version = 1\nowner = "tests"\n[[jobs]]\nname = "pay"\nschedule = "0 9 16 1 *"\nshell = "true"\n'


def test_calendar_set_and_plan_name_the_slots_before_anything_changes(shell: Shell) -> None:
    shell.ok("calendar", "set", "closed", "-", stdin="sun")
    shell.ok("apply", "-f", "-", stdin=FILE + 'calendar = {exclude = ["closed"], move = "previous"}')
    result = shell("calendar", "set", "closed", "-", "--dry-run", stdin="sat\nsun")
    assert "closed: 2 rules (dry run: nothing was changed)" in result.stdout
    assert result.stderr == "note: job pay: the slot of 2027-01-16 09:00 UTC moves to 2027-01-15 09:00 UTC\n"
    assert shell.node.state.calendars["closed"] == ("sun",)
    assert shell("calendar", "set", "closed", "-", stdin="sat\nsun").stderr == result.stderr
    planned = shell("plan", "-f", "-", stdin=FILE + 'calendar = {exclude = ["closed"], move = "next"}')
    assert "the slot of 2027-01-15 09:00 UTC moves to 2027-01-18 09:00 UTC" in planned.output


async def test_the_response_to_an_edit_names_a_slot_that_will_be_missed(site: Site) -> None:
    await site.ask("PUT", "/v1/calendars/closed", {"days": ["sat"]})
    await site.put_job(**JOB | {"calendar": {"exclude": ["closed"]}})
    answer = await site.ask("PUT", "/v1/jobs/hello", JOB | {"shell": "true"})
    assert answer.json["notes"][0].startswith("the slot of 2027-01-16 07:00 UTC will be missed")


async def test_an_edit_with_a_calendar_of_many_jobs_has_few_notes(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(calendar_preview, "NOTES_MAX", 1)
    monkeypatch.setattr(calendar_preview, "PREVIEWS_MAX", 2)
    await site.ask("PUT", "/v1/calendars/closed", {"days": ["sun"]})
    for name in ("a", "b"):
        await site.put_job(name, **JOB | {"calendar": {"exclude": ["closed"]}})
    await site.put_job("c", **JOB)
    notes = (await site.ask("PUT", "/v1/calendars/closed", {"days": ["sat"], "dry_run": True})).json["notes"]
    assert notes[0].startswith("job c: the slot of 2027-01-16 07:00 UTC will be missed")
    assert notes[1:] == [
        "1 more note on slots left out",
        "the slots of 1 more job with this calendar were not examined",
    ]


async def test_a_dry_run_refuses_what_the_change_would_refuse(site: Site) -> None:
    dry, real = [
        await site.ask("PUT", "/v1/calendars/c", {"days": ["02-30"], "dry_run": is_dry}) for is_dry in (True, False)
    ]
    assert (dry.status, dry.json["detail"]) == (real.status, real.json["detail"])
