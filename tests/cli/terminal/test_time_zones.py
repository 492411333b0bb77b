"""An output for people has one time zone, and names it. The host, the job and the node are in three zones."""

from __future__ import annotations

import re
import shlex

import pytest

from peercron.clock import SystemClock
from peercron.system.host.timezone import zone_of_host
from peercron.system.text.time_zones import Zone, named_zone
from tests.cli.conftest import Shell
from tests.cli.terminal.test_commands_fit import COMMANDS, JOB, NAME
from tests.cli.terminal.test_commands_fit import run_id as run_id
from tests.http_api.conftest import NOW_MS

HOST, OF_JOB = "Asia/Kolkata", "Europe/Berlin"
ZONES = {"Z": "UTC", "+05:30": HOST, "+01:00": OF_JOB}
#: The commands of `COMMANDS` follow these, so that they have pauses and a job with an instant to tell about.
CHANGES = (
    "job add once --at '2027-02-01 10:00' --shell true",
    f"job add dated --schedule @daily --tz {OF_JOB} --not-after '2027-02-01 10:00' --shell true",
    f"job backfill {JOB} --from 2027-01-14 --to 2027-01-14 --dry-run",
    f"job backfill {JOB} --from 2026-12-01 --to 2027-01-14",
    f"job pause {JOB} dated --until 2027-02-01",
    "pause --until 2027-02-01",
    "alert silence once --for 2h",
    "snapshot save {jobs}.snapshot",
    f"flow retry {JOB} --dry-run",
    "job show dated",
    "job explain dated",
    f"job explain {JOB}",
    f"job explain {JOB} --at 2020-01-01",
    "job explain once",
    "job show once",
)
_COMMAND = re.compile(r"peercron [a-z].*|--[a-z-]+ \S+")
_TIME = re.compile(r"(?<![\d:+.-])\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:(Z|[+-]\d\d:\d\d)| (UTC|\w+/\w+)\b)?")


def zones_in(output: str) -> tuple[set[str], bool]:
    """Return the zones of the times in an output, and whether it has a time. A schedule in words is no instant."""
    text = re.sub(rf"(?m)(runs|in_words|when) +(every|at) .*?({OF_JOB}|$)", "", _COMMAND.sub("", output))
    found = _TIME.findall(text)
    return {ZONES.get(offset, offset) or name for offset, name in found} - {""}, bool(found)


def test_each_output_has_one_zone_and_names_it(shell: Shell, run_id, tmp_path, monkeypatch):
    monkeypatch.setattr(SystemClock, "wall_ms", lambda _: NOW_MS)
    jobs = tmp_path / "jobs.toml"
    wrong, with_times = {}, 0
    for command in (*CHANGES, *COMMANDS, "token create t --scope admin --expires 1h"):
        words = shlex.split(command.format(run=run_id, jobs=jobs))
        output = shell(*words, "-o", "wide", TZ=HOST).output
        assert "Usage:" not in output, output
        zones, has_times = zones_in(output)
        zone = HOST
        if re.match(r"job (add|show|explain|next|backfill) (?!once)|flow (show|retry) ", command):
            zone = OF_JOB if JOB in words or "dated" in words else "UTC"
        with_times += has_times
        if zones - {zone} or (has_times and zone not in output and zones != {"UTC"}):
            wrong[command] = output
    assert not wrong, "\n".join(f"$ {command}\n{output}" for command, output in wrong.items())
    assert with_times > 30


@pytest.mark.parametrize("command", ["plan", "apply"])
def test_each_job_of_a_file_is_described_in_one_zone(shell: Shell, command):
    jobs = (
        '[[jobs]]\nname = "a"\nschedule = "0 2 * * *"\ntimezone = "Europe/Berlin"\nshell = ":"\n'
        '[[jobs]]\nname = "b"\nschedule = "0 2 * * *"\nshell = ":"\n'
        '[[jobs]]\nname = "c"\nat = "2020-01-01T00:00:00Z"\ndone = true\nshell = ":"\n'
    )
    berlin, utc, once = shell.ok(command, "-f", "-", stdin=jobs, TZ=HOST).split("+ ")[1:]
    assert re.search(rf"runs at 02:00 \({OF_JOB}\); next: \S+ 02:00, .* 02:00 {OF_JOB}\n", berlin)
    assert re.search(r"runs at 02:00 \(UTC\); next: \S+ 02:00, .* 02:00 UTC\n", utc)
    assert (f"2020-01-01 05:30:00 {HOST}" in once, "UTC" in once) == (True, False)


@pytest.mark.parametrize("color", ["never", "always"])
def test_on_a_terminal_job_next_prints_each_time_once(shell: Shell, color, monkeypatch):
    monkeypatch.setattr("peercron.cli.jobs.commands.terminal_width", lambda _: 120)
    shell.ok("job", "add", "a", "--schedule", "30 4 * * *", "--tz", OF_JOB, "--shell", "true")
    output = shell.ok("job", "next", "a", "-n", "2", "--color", color, TZ=HOST)
    assert (output.count("04:30"), "WHEN" in output) == (2, color == "always")


def test_in_a_pipe_job_next_has_the_instant_in_its_third_column(shell: Shell):
    shell.ok("job", "add", "a", "--schedule", "30 4 * * *", "--tz", OF_JOB, "--shell", "true")
    local, zone, when = shell.ok("job", "next", "a", "-n", "1", TZ=HOST).splitlines()[1].split()
    assert (zone, when) == (OF_JOB, local)


@pytest.mark.parametrize(
    ("flags", "first"),
    [
        ("--schedule '0 9 * * *' --not-before 2030-01-01", "2030-01-01T00:00"),
        ("--at '2030-01-01 09:00'", "2030-01-01T00:00"),
        ("--every 1d --not-before 2030-01-01", "2029-12-31T15:00"),
        ("--schedule '0 9 * * *' --not-before 2030-01-01 --tz UTC", "2030-01-01T09:00"),
        (f"--schedule '0 9 * * *' --not-before 2030-01-01 --tz {OF_JOB}", "2030-01-01T08:00"),
    ],
)
def test_job_add_means_the_zone_of_its_machine(shell: Shell, flags, first):
    shell.ok("job", "add", "a", *shlex.split(flags), "--shell", "true", TZ="Asia/Tokyo")
    assert shell.json("job", "next", "a")[0]["scheduled_for"].startswith(first)


def test_a_job_without_a_time_gets_no_zone(shell: Shell):
    shell.ok("job", "add", "a", "--shell", "true", TZ="Asia/Tokyo")
    assert "timezone" not in shell.ok("job", "export")


@pytest.mark.parametrize(("flags", "zone"), [("--digest 07:00", HOST), ("--quiet-hours 22:00-07:00", HOST), ("", "")])
def test_the_times_of_a_channel_mean_the_zone_of_the_machine_too(shell: Shell, flags, zone):
    shell.ok("channel", "set", "ops", "mail", "ops@example.org", *flags.split(), TZ=HOST)
    assert shell.node.state.channels["ops"].timezone == zone


@pytest.mark.parametrize(
    "command", ["job add a --schedule @daily --shell true", "channel set ops mail ops@example.org --digest 07:00"]
)
def test_a_zone_without_a_name_cannot_be_stored(shell: Shell, command, monkeypatch):
    monkeypatch.setattr("peercron.system.host.timezone.zone_of_host", lambda: Zone("JST", None))
    result = shell(*command.split())
    assert (result.exit_code, "--tz" in result.output) == (2, True)
    assert (len(shell.node.state.jobs), shell.node.state.channels) == (0, {})


def test_output_for_programs_is_the_same_in_all_zones(shell: Shell, run_id):
    for command in ("job list", f"job explain {JOB}", f"run show {run_id}", "flow list", f"lock show {NAME}", "events"):
        for form in ("json", "yaml", "name"):
            assert len({shell.ok(*command.split(), "-o", form, TZ=zone) for zone in (HOST, "UTC")}) == 1


def test_the_command_below_a_list_of_flows_works_in_any_zone(shell: Shell, run_id):
    command = shell.ok("flow", "list", TZ=HOST).partition("peercron ")[2]
    assert "+05:30" in command
    assert "would run" in shell.ok(*shlex.split(command), "--dry-run", TZ="America/New_York")


def test_the_texts_of_users_keep_their_instants(shell: Shell):
    instant = "2026-12-24T01:00:00Z"
    shell.ok("job", "add", "a", "--shell", f"echo {instant}")
    run = shell.json("job", "run", "a", "--param", f"day={instant}")["id"]
    shell.node_does(shell.node.finish_attempt(run, f"{instant} error: no disk\n", 1))
    shell.ok("queue", "put", "q", instant)
    shown = shell.ok("run", "show", run, TZ=HOST)
    assert (f"day={instant}" in shown, f"{instant} error" in shown, "2026-12-24 06:30" in shown) == (True, True, False)
    assert shell.ok("queue", "get", "q", "--ack", TZ=HOST).split()[2::3] == ["PAYLOAD", instant]


@pytest.mark.parametrize(
    "text",
    [
        "run `peercron job backfill a --from 2026-12-24T01:00:00Z`",
        "peercron flow retry a --slot '2026-12-24 01:00 UTC'",
        "since=2026-12-24T01:00:00Z",
        "/logs/2026-12-24T01:00:00Z.log",
        "2026-12-24 01:00:00 ERROR",
        "2026-13-24T01:00:00Z",
    ],
)
def test_commands_and_what_is_no_instant_stay_as_they_are(text: str) -> None:
    assert named_zone(HOST).sentences(text) == text


def test_an_instant_that_has_no_local_date_keeps_its_offset() -> None:
    assert named_zone(HOST).sentences("until 9999-12-31T23:00:00Z") == "until 9999-12-31 23:00:00+00:00"


@pytest.mark.parametrize(("variable", "name"), [(":Asia/Tokyo", "Asia/Tokyo"), ("Etc/UTC", "UTC")])
def test_the_variable_tz_names_the_zone_of_the_host(monkeypatch, variable: str, name: str) -> None:
    monkeypatch.setenv("TZ", variable)
    assert zone_of_host().name == name


def test_only_columns_of_instants_name_the_zone(shell: Shell):
    """A schedule without a zone is in UTC, so the zone of the output must not stand above it."""
    shell.ok("job", "add", "once", "--at", "2027-02-01", "--shell", "true")
    shell.ok("job", "add", "nightly", "--schedule", "0 2 * * *", "--shell", "true")
    assert "SCHEDULE  " in shell.ok("job", "list", TZ=HOST)
    assert ["0 2 * * *  UTC" in shell.ok("job", "list", TZ=zone) for zone in (HOST, "UTC")] == [True, False]


@pytest.mark.parametrize(
    "advice",
    [
        "write at = 2027-12-24T18:00:00+01:00 instead",
        'write: at = "2027-12-24 17:00:00 UTC"',
        "give an instant with its offset, like 2026-12-01T10:00:00Z",
        "got '2026-12-01T10:00:00Z'",
        'write @once("2026-12-01T10:00:00Z")',
    ],
)
def test_values_to_write_and_quoted_values_keep_their_form(advice: str) -> None:
    converted = named_zone("Asia/Tokyo").sentences(f"{advice}; since 2026-12-24T01:00:00Z")
    assert converted == f"{advice}; since 2026-12-24 10:00:00 Asia/Tokyo"
