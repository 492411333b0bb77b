"""The flags of cronie and the BSDs before a command get their meaning, or the line is refused."""

import json

import pytest

from peercron.cli.jobs.crontab import Options, convert
from peercron.cli.jobs.crontab.kinds import kind_of_text
from tests.cli.jobs.crontab.test_reimport import import_text, uids


def converted(command, head="", **options):
    report = convert(f"{head}0 3 * * * {command}\n", Options("UTC", **options))
    return report.jobs[0] if report.jobs else None, report.lines[-1]


@pytest.mark.parametrize(
    ("flags", "overlap"),
    [("-n", "allow"), ("-q", "allow"), ("-s", "forbid"), ("-ns", "forbid"), ("-n\t-q  -s", "forbid")],
)
@pytest.mark.parametrize("user", ["", "root"])
def test_flags_are_no_part_of_the_command(user, flags, overlap):
    job, line = converted(f"{user} {flags} /srv/dump -n", system=bool(user))
    assert (job["shell"], line.command, job["overlap"]) == ("/srv/dump -n", "/srv/dump -n", overlap)
    assert job.get("user", "") == user


@pytest.mark.parametrize(
    ("flag", "head", "options", "result", "words"),
    [
        ("-n", "MAILTO=ops@shop.example\n", {}, "cannot", 'remove -n, or set MAILTO=""'),
        ("-q", "", {}, "differs", "records every run"),
        ("-s", "", {"on_all": True}, "cannot", "use flock -n"),
        ("-x", "", {}, "imported", "only -n, -q and -s"),
        ("", "MAILTO=ops\nCONTENT_TYPE=text/html\n", {}, "cannot", "remove CONTENT_TYPE"),
    ],
)
def test_a_flag_or_a_setting_that_no_job_can_follow_is_named(flag, head, options, result, words):
    _, line = converted(f"{flag} dump", head, **options)
    assert (line.result, [words in note for note in line.notes]) == (result, [True])


@pytest.mark.parametrize(("flag", "env"), [("-n", {"MAILTO": ""}), ("-s", None)])
def test_a_flag_that_a_job_follows_needs_no_note(flag, env):
    job, line = converted(f"{flag} dump")
    assert (line.result, line.notes, job.get("env")) == ("imported", (), env)


@pytest.mark.parametrize(
    "command", ["wget -q http://a", "curl -s http://a", "flock -n /a b", "tool -q -x a", "root -n"]
)
def test_a_system_line_with_an_option_is_not_taken_for_one_with_a_flag(command):
    assert converted(command, system=True)[1].result == "cannot"


@pytest.mark.parametrize(
    ("command", "system"),
    [("root -ns dump", True), ("-n dump", False), ("wget -q url", False), ("tool -q a", False), ("backup -q /a", None)],
)
def test_a_user_before_flags_shows_a_system_crontab(command, system):
    found = kind_of_text(f"0 3 * * * {command}\n", has_user=lambda _: False, has_program=lambda _: False)
    assert found.system is system


@pytest.mark.parametrize(
    ("head", "command", "task"),
    [
        ("", "-ns dump", {"shell": "-ns dump"}),
        ("", "-ns dump", {"shell": "dump"}),
        ("", "-n cat%a", {"shell": "printf '%s' 'a\n' | { -n cat\n}"}),
        ("SHELL=/bin/bash\n", "-n dump", {"command": ["/bin/bash", "-c", "-n dump"]}),
    ],
)
def test_the_job_of_an_earlier_import_is_found_although_the_line_has_changed(shell, head, command, task):
    before = {"name": "old", "schedule": "@daily", "user": "ann"} | task
    shell.ok("apply", "-f", "-", stdin=json.dumps({"owner": "crontab://ann@web1/-", "jobs": [before]}))
    kept = list(uids(shell).values())
    import_text(shell, f"{head}0 3 * * * {command}\n")
    assert [(job["name"], job["uid"]) for job in shell.json("job", "list")] == [("old", *kept)]
