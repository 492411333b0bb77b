"""The flags of cronie and the BSDs before a command get their meaning, or a note."""

import pytest

from peercron.cli.jobs.crontab import Options, convert
from peercron.cli.jobs.crontab.kinds import kind_of_text
from peercron.cli.jobs.crontab.reimport import Source, adopt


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
        ("-n", "MAILTO=ops@shop.example\n", {}, "differs", "also mails the output of a success"),
        ("-n", "", {}, "imported", "without MAILTO"),
        ("-q", "", {}, "differs", "records every run"),
        ("-s", "", {}, "imported", 'overlap = "forbid"'),
        ("-s", "", {"on_all": True}, "differs", "on all hosts"),
        ("-x", "", {}, "imported", "only -n, -q and -s"),
    ],
)
def test_each_flag_has_a_note(flag, head, options, result, words):
    job, line = converted(f"{flag} dump", head, **options)
    assert (line.result, [words in note for note in line.notes]) == (result, [True])
    assert ("mailto" in job) is bool(head), "no mail about a failure is lost"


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


def test_a_line_keeps_the_name_that_release_0_6_gave_it():
    assert converted("-n /srv/dump", host="web1")[0]["name"] == "n-srv-dump-81ed72"


@pytest.mark.parametrize(
    ("head", "command", "task"),
    [
        ("", "-ns dump", {"shell": "-ns dump"}),
        ("", "-ns dump", {"shell": "dump"}),
        ("", "-n cat%a", {"shell": "printf '%s' 'a\n' | { -n cat\n}"}),
        ("SHELL=/bin/bash\n", "-n dump", {"command": ["/bin/bash", "-c", "-n dump"]}),
    ],
)
def test_the_job_of_an_earlier_import_is_found_although_the_line_has_changed(head, command, task):
    source = Source("web1", "", "/crontab")
    before = {"key": "default/old", "name": "old", "owner": source.owner, "schedule": "@daily"} | task
    adoption = adopt([converted(command, head)[0]], [before], source, source.owner)
    assert (adoption.jobs[0]["name"], adoption.gone) == ("old", ())
