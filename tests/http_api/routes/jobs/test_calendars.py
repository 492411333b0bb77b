"""Calendars over HTTP and on the command line."""

from __future__ import annotations

from pathlib import Path

from tests.cli.conftest import Shell, shell
from tests.http_api.conftest import Site

__all__ = ["shell"]  # Tests use the fixture by its name. Without this line, the import would look unused.


async def test_a_calendar_is_created_read_and_deleted(site: Site) -> None:
    row = {"name": "holidays", "days": ["2027-01-16", "12-25"]}
    assert (await site.ask("PUT", "/v1/calendars/holidays", {"days": row["days"]})).json == row
    assert (await site.get("/v1/calendars")).json == {"calendars": [row]}
    await site.put_job(every=None, schedule="0 12 * * *", calendar={"exclude": ["holidays"]})
    assert (await site.get("/v1/jobs/hello")).json["calendar"] == {"exclude": ["holidays"]}
    coming = (await site.get("/v1/jobs/hello/next?n=2")).json["next"]
    assert ["left_out" in slot for slot in coming] == [False, True]
    assert (await site.ask("DELETE", "/v1/calendars/holidays")).status == 409
    await site.put_job()
    assert (await site.ask("DELETE", "/v1/calendars/holidays")).json == {"deleted": "holidays"}
    assert (await site.get("/v1/calendars/holidays")).status == 404


async def test_the_error_names_an_invalid_day(site: Site) -> None:
    for days in (None, "sat", [1], ["yesterday"], []):
        answer = await site.ask("PUT", "/v1/calendars/c", {"days": days})
        assert answer.status == 422, days
        assert "days" in answer.text


def test_the_command_line_can_set_list_and_delete_calendars(shell: Shell, tmp_path: Path) -> None:
    path = tmp_path / "days"
    path.write_text("# holidays\n2026-12-25  # Christmas\n\nsat\n")
    assert shell.ok("calendar", "set", "holidays", str(path)) == "calendar  holidays: 2 rules\n"
    one = path.with_name("one.txt")
    one.write_text("12-25\n")
    assert shell.ok("calendar", "set", "holidays", str(one)) == "calendar  holidays: 1 rule\n"
    shell.ok("calendar", "set", "holidays", str(path))
    assert shell.json("calendar", "list") == [{"name": "holidays", "days": ["2026-12-25", "sat"]}]
    assert "2026-12-25 sat" in shell.ok("calendar", "list")
    assert shell.ok("calendar", "rm", "holidays") == 'calendar "holidays" deleted\n'
