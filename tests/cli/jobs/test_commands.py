"""peercron job, apply and plan."""

from __future__ import annotations

import gc
import json
import threading
from pathlib import Path
from typing import Any

import pytest

from peercron.cli.jobs.commands import trigger_text
from peercron.core.commands.runs import RunJob
from peercron.errors import OutcomeUnknown
from tests.cli.conftest import Shell
from tests.core.builders import all_runs
from tests.http_api.conftest import NOW_MS
from tests.node.history.rows import row


def run_in(shell: Shell, index: int = -1) -> str:
    return all_runs(shell.node.state)[index].id


def test_a_job_is_added_with_its_settings(shell: Shell) -> None:
    output = shell.ok("job", "add", "hello", "--every", "5s", "--timeout", "1m", "--", "echo", "-n", "$HOME")
    assert 'job "hello" saved (revision ' in output
    assert "Try it now:  peercron job run hello --follow" in output
    shown = shell.json("job", "show", "hello")
    assert (shown["command"], shown["every"], shown["timeout"]) == (["echo", "-n", "$HOME"], "5s", "1m")
    assert "command" in shell.ok("job", "show", "hello")


def test_a_job_that_is_added_paused_has_no_next_run(shell: Shell) -> None:
    output = shell.ok("job", "add", "later", "--every", "5s", "--paused", "--shell", "true")
    assert "the job is paused; start its schedule:  peercron job resume later" in output
    assert "next run" not in output


def test_add_accepts_all_settings(shell: Shell) -> None:
    shell.ok(
        *("job", "add", "ops/nightly", "--schedule", "0 2 * * *", "--tz", "Europe/Berlin", "--shell", "true"),
        *("--node", "n1", "--node", "n2", "--env", "A=1=2", "--user", "www", "--cwd", "/srv"),
        *("--memory-max", "512MiB", "--background", "keep"),
        *("--overlap", "allow", "--guarantee", "effectively_once", "--paused", "--retry", "2"),
    )
    shown = shell.json("job", "show", "ops/nightly")
    assert shown["key"] == "ops/nightly"
    assert shown.items() >= {
        "schedule": "0 2 * * *", "timezone": "Europe/Berlin", "shell": "true", "nodes": ["n1", "n2"],
        "env": {"A": "1=2"}, "user": "www", "cwd": "/srv", "overlap": "allow", "guarantee": "effectively_once",
        "paused": True, "retry": {"max": 2}, "memory_max": "512MiB", "background": "keep",
    }.items()  # fmt: skip


def test_a_job_can_run_after_others_or_process_the_items_of_a_queue(shell: Shell) -> None:
    for name in ("ingest", "clean"):
        shell.ok("job", "add", name, "--shell", "true")
    output = shell.ok(*("job", "add", "report", "--after", "ingest, clean", "--require", "all_done", "--shell", "true"))
    assert "Try it now" in output
    shown = shell.json("job", "show", "report")
    assert (shown["after"], shown["require"]) == (["ingest", "clean"], "all_done")
    assert shell("job", "add", "x", "--after", "nobody", "--shell", "true").exit_code == 2
    shell.ok("job", "add", "mails", "--every", "5s", "--mode", "queue", "--queue", "mail", "--shell", "true")
    shown = shell.json("job", "show", "mails")
    assert (shown["mode"], shown["queue"], shown["concurrency"]) == ("queue", "mail", {"per_node": 1})
    run = shell.json("job", "run", "mails")
    assert "of queue default/mail" in shell.ok("run", "show", run["id"])


def test_add_reports_invalid_settings(shell: Shell) -> None:
    result = shell("job", "add", "hello", "--schedule", "61 * * * *", "--tz", "Europe/Berln", "--shell", "x")
    assert result.exit_code == 2
    assert "timezone" in result.stderr
    assert shell("job", "add", "x", "--env", "A", "--shell", "x").exit_code == 2
    nothing = shell("job", "add", "x", "-o", "json")
    assert nothing.exit_code == 2
    assert json.loads(nothing.stderr)["errors"][0]["path"] == "command"


def test_a_duration_of_zero_is_not_ignored(shell: Shell) -> None:
    """Otherwise `--every 0` would add a job that never runs by itself."""
    refused = shell("job", "add", "a", "--every", "0", "--shell", "true")
    assert (refused.exit_code, "every" in refused.stderr) == (2, True)
    shell.ok("job", "add", "b", "--retry", "3", "--retry-base", "0", "--timeout", "0", "--shell", "true")
    assert shell.json("job", "show", "b")["retry"] == {"max": 3, "base": "0s"}
    shell.ok("job", "add", "c", "--every", "1h", "--retry", "0", "--misfire-window", "0", "--shell", "true")


def test_a_lost_after_of_0_differs_from_none(shell: Shell) -> None:
    for name, flags in {"a": (), "b": ("--lost-after", "0"), "c": ("--lost-after", "2m")}.items():
        shell.ok("job", "add", name, *flags, "--shell", "true")
    assert [shell.json("job", "show", name).get("lost_after") for name in "abc"] == [None, "0s", "2m"]
    assert "lost_after" in shell("job", "add", "d", "--lost-after", "31d", "--shell", "true").stderr


def test_an_existing_job_is_replaced_only_with_the_flag_replace(shell: Shell) -> None:
    shell.ok("job", "add", "hello", "--shell", "true")
    again = shell("job", "add", "hello", "--shell", "true")
    assert again.exit_code == 6
    assert 'the job "hello" exists already\n  --replace ' in again.stderr
    shell.ok("job", "add", "hello", "--shell", "false", "--replace")


def test_a_job_can_call_a_url(shell: Shell) -> None:
    shell.ok("job", "add", "ping", "--every", "1s", "--http-url", "http://127.0.0.1:1/")
    assert shell.json("job", "show", "ping")["http"] == {"method": "GET", "url": "http://127.0.0.1:1/"}


def test_jobs_can_be_listed_in_every_format(shell: Shell) -> None:
    shell.ok("job", "add", "b", "--every", "30s", "--shell", "true")
    shell.ok("job", "add", "ns/a", "--schedule", "0 2 * * *", "--tz", "Europe/Berlin", "--", "true")
    lines = shell.ok("job", "list").splitlines()
    assert lines[0].split() == ["NAME", "KIND", "SCHEDULE", "NEXT", "LAST", "STATE", "MODE"]
    assert lines[1].split()[:4] == ["b", "shell", "every", "30s"]
    assert lines[2].startswith("ns/a")
    assert "Europe/Berlin" in lines[2]
    assert "OVERLAP" in shell.ok("job", "list", "-o", "wide")
    assert shell.ok("job", "list", "-o", "name").split() == ["b", "ns/a"], "other commands accept these names"
    assert [json.loads(line)["name"] for line in shell.ok("-o", "jsonl", "job", "list").splitlines()] == ["b", "a"]
    assert '-\n  "name": "b"' in shell.ok("job", "list", "-o", "yaml")


def test_output_has_colors_only_in_a_terminal_or_on_request(shell: Shell) -> None:
    shell.ok("job", "add", "b", "--every", "30s", "--shell", "true")
    assert "\x1b[" not in shell.ok("job", "list")
    assert "\x1b[" in shell.ok("job", "list", "--color", "always", TERM="xterm-256color", FORCE_COLOR="1")


def test_a_pause_of_no_length_is_refused(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    assert shell("job", "pause", "a", "--for", "0s").exit_code == 2
    assert not shell.json("job", "show", "a")["paused"]


def test_jobs_are_paused_resumed_and_deleted(shell: Shell) -> None:
    for name in ("a", "b"):
        shell.ok("job", "add", name, "--shell", "true")
    shell.ok("job", "pause", "a", "b")
    assert [row["paused"] for row in shell.json("job", "list")] == [True, True]
    shell.ok("job", "resume", "a")
    assert [row["paused"] for row in shell.json("job", "list")] == [False, True]
    # Standard input is not a terminal, so `job rm` does not ask for confirmation.
    shell.ok("job", "rm", "a", "b")
    assert shell.json("job", "list") == []
    gone = shell("job", "rm", "a")
    assert (gone.exit_code, "there is no job default/a" in gone.stderr) == (3, True)


@pytest.mark.parametrize(
    "names", [("first", "ns/then", "last"), ("last", "ns/then", "first"), ("ns/then", "last", "first")]
)
def test_jobs_that_depend_on_each_other_are_deleted_in_any_order(shell: Shell, names: tuple[str, ...]) -> None:
    shell.ok("job", "add", "first", "--shell", "true")
    shell.ok("job", "add", "ns/then", "--after", "default/first", "--shell", "true")
    shell.ok("job", "add", "last", "--after", "ns/then", "--shell", "true")
    missing = shell("job", "rm", *names, "nowhere")
    assert missing.exit_code == 3
    assert len(shell.json("job", "list")) == 3, "if one name is wrong, no job is deleted"
    shell.ok("job", "rm", *names)
    assert shell.json("job", "list") == []


@pytest.mark.parametrize("names", ["abcdef", "fedcba", "cfbead"])
def test_a_chain_of_jobs_is_deleted_in_any_order(shell: Shell, names: str) -> None:
    for name, upstream in zip("abcdef", " abcde", strict=True):
        shell.ok("job", "add", name, *(("--after", upstream) if upstream.strip() else ()), "--shell", "true")
    shell.ok("job", "rm", *names)
    assert shell.json("job", "list") == []


def test_job_next_shows_slots_in_the_time_zone_of_the_job(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--schedule", "0 2 * * *", "--tz", "Europe/Berlin", "--shell", "true", "--paused")
    output = shell.ok("job", "next", "a", "-n", "3")
    assert output.count("T02:00:00+01:00  Europe/Berlin") == 3
    assert "paused" in output
    assert len(shell.json("job", "next", "a")) == 5


def test_slots_that_will_not_run_are_marked(shell: Shell) -> None:
    added = ("--mode", "slice", "--slice", "10s", "--shell", "true")
    assert "next run" in shell.ok("job", "add", "a", "--every", "2s", *added)
    lines = shell.ok("job", "next", "a").splitlines()[1:]
    assert ["guard band" in line for line in lines].count(True) == 1
    assert all("will not run: " in line for line in lines if "guard band" in line)
    output = shell.ok("job", "add", "b", "--schedule", "9,19,29,39,49,59 * * * * *", *added)
    assert "none of the next 20 slots will run; reason for the first: only 1000 ms of the slice will be left" in output
    output = shell.ok("job", "add", "c", "--at", "2099-01-01T00:00:09Z", *added)
    assert "the next slot will not run: only 1000 ms of the slice will be left" in output


def test_a_job_with_letters_of_any_language_is_found_by_its_name_and_its_tag(shell: Shell) -> None:
    shell.ok("job", "add", "täglich", "--every", "1h", "--description", "für alle", "--tag", "büro", "--shell", "true")
    shell.ok("job", "add", "other", "--every", "1h", "--shell", "true")
    assert shell.json("job", "show", "ta\u0308glich")["description"] == "für alle"
    assert shell.ok("job", "list", "--tag", "büro", "-o", "name").split() == ["täglich"]
    assert "other" not in shell.ok("job", "export", "--tag", "büro")
    shell.ok("job", "run", "täglich")
    shell.ok("job", "add", "next", "--after", "täglich", "--shell", "true")
    assert "täglich" in shell.ok("job", "show", "next")


def test_add_has_flags_for_locks_retries_misfires_and_parallel_runs(shell: Shell) -> None:
    flags = "--lock db --retry 3 --retry-base 1s --retry-cap 1m --retry-backoff fixed --misfire all --misfire-window 2h"
    shell.ok("job", "add", "a", "--every", "1h", *flags.split(), "--shell", "true")
    job = shell.json("job", "show", "a")
    assert (job["lock"], job["misfire"]) == ("default/db", {"policy": "all", "window": "2h"})
    assert job["retry"] == {"max": 3, "backoff": "fixed", "base": "1s", "cap": "1m"}
    shell.ok("job", "add", "b", "--mode", "parallel", "--count", "2", "--sync", "--shell", "true")
    assert [shell.json("job", "show", "b")[key] for key in ("count", "sync")] == [2, True]
    assert "retry.max: required" in shell("job", "add", "c", "--retry-base", "1s", "--shell", "true").stderr


def test_a_duration_without_a_unit_is_in_seconds(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--every", "300", "--timeout", "1.5", "--shell", "true")
    assert [shell.json("job", "show", "a")[key] for key in ("every", "timeout")] == ["5m", "1s500ms"]


def test_an_instant_may_omit_its_seconds(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--at", "2030-11-30T10:03+01:00", "--shell", "true")
    assert 'at = "2030-11-30T09:03:00Z"' in shell.ok("job", "export")


def test_a_run_by_hand_is_listed(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    run_id = shell.ok("job", "run", "a", "-o", "name").strip()
    assert run_id == run_in(shell)
    assert "running" in shell.ok("job", "runs", "a")
    shell.node_does(shell.node.finish_attempt(run_id))
    assert [row["state"] for row in shell.json("job", "runs", "a")] == ["succeeded"]
    assert shell("job", "run", "none").exit_code == 3


def test_follow_prints_the_output_and_passes_on_the_exit_code(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    results = []

    def follow() -> None:
        results.append(shell("job", "run", "a", "--follow"))

    thread = threading.Thread(target=follow)
    shell.node.waiting.clear()
    thread.start()
    # The command first creates the run, and then waits for its log.
    shell.node_does(shell.node.waiting.wait())
    run_id = run_in(shell)
    token = shell.node.state.runs[run_id].attempts[0].token
    (shell.node.folder / f"{token}.log").write_text("hello\n")
    shell.node_does(shell.node.finish_attempt(run_id))
    thread.join()
    assert (results[0].exit_code, results[0].stdout) == (0, "hello\n")


@pytest.mark.parametrize(
    ("state", "code", "status"),
    [("succeeded", 0, 0), ("failed", 3, 3), ("failed", 200, 125), ("failed", None, 1), ("timed_out", None, 1)],
)
def test_the_exit_code_of_a_followed_run_shows_how_it_ended(state: str, code: int | None, status: int) -> None:
    from peercron.cli.jobs.run_output import run_exit_code

    assert run_exit_code({"state": state, "attempts": [{"exit_code": code}]}) == status


def test_following_a_skipped_run_fails_at_once_with_its_reason(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true", "--overlap", "forbid")
    shell.ok("job", "run", "a")
    skipped = shell("job", "run", "a", "--follow")
    assert skipped.exit_code == 1
    assert "skipped: run" in skipped.stderr


# The alarm may interrupt the command while it opens a socket. The real process then exits, which closes it.
@pytest.mark.filterwarnings("ignore:unclosed <socket:ResourceWarning")
@pytest.mark.parametrize("flags", [["--follow"], []])
def test_follow_ends_with_exit_code_124_after_its_time_limit(shell: Shell, flags: list[str]) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    result = shell("job", "run", "a", *flags, "--wait", "50ms")
    gc.collect()
    assert result.exit_code == 124
    assert f"peercron run logs -f {run_in(shell)}" in result.stderr


def test_logs_find_a_run_that_only_the_history_has(shell: Shell) -> None:
    """A restore has taken the run from the state."""
    shell.ok("job", "add", "a", "--shell", "true")
    shell.ok("run", "list", "--since", "1h")  # opens the history
    missed = row(NOW_MS - 70_000, outcome="missed", attempts=0, started_ms=None)
    shell.node.history.file.add([row(NOW_MS - 90_000, token=7), missed])
    (shell.node.folder / "7.log").write_text("done\n")
    assert shell.ok("job", "logs", "a") == "done\n"
    assert "1 on n1, exit 0" in shell.ok("run", "show", f"uid-a/{NOW_MS - 90_000}")


def test_logs_print_the_newest_output(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    assert "has not run yet" in shell("job", "logs", "a").stderr
    shell.ok("job", "run", "a")
    shell.node_does(shell.node.finish_attempt(run_in(shell), "tail\n"))
    assert shell.ok("job", "logs", "a") == "tail\n"


def test_logs_of_a_failed_run_without_output_print_the_reason(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    shell.ok("job", "run", "a")
    shell.node_does(shell.node.finish_attempt(run_in(shell), "", exit_code=3))
    result = shell("job", "logs", "a")
    assert (result.exit_code, result.stdout) == (0, "")
    assert f"run {run_in(shell)}: failed: exit code 3" in result.stderr
    assert shell("job", "logs", "a", "-q").stderr == ""


FILE = (
    '[[jobs]]\nname = "a"\nevery = "1s"\nshell = "true"\n[[jobs]]\nname = "b"\nat = 2030-01-01T00:00:00Z\nshell = "x"\n'
)


@pytest.mark.parametrize(
    ("keys", "is_paused"),
    [
        ("paused = false", False),
        ("paused = true", True),
        ('paused = true\npause.by = "hand"', True),
        ("paused = true\npause.until = 2027-03-01T00:00:00Z", True),
        ("paused = true\npause.until = 2020-01-01T00:00:00Z", False),
    ],
)
def test_apply_says_that_the_next_slots_of_a_paused_job_do_not_run(shell, tmp_path, keys, is_paused):
    for every in ("1h", "2h"):
        (path := tmp_path / "jobs.toml").write_text(f'[[jobs]]\nname = "a"\nevery = "{every}"\nshell = "x"\n{keys}\n')
        assert ("the job is paused" in shell.ok("apply", "-f", str(path))) is is_paused
        assert ("paused" in shell.ok("job", "list")) is is_paused
    assert "paused" not in shell.ok("plan", "-f", str(path))


def test_apply_makes_the_changes_that_plan_shows(shell: Shell, tmp_path: Path) -> None:
    path = tmp_path / "jobs.toml"
    path.write_text(f'owner = "ops"\n{FILE}')
    planned = shell("plan", "-f", str(path), "--detailed-exitcode")
    assert planned.exit_code == 10
    assert planned.stdout.splitlines()[:4] == [
        "+ a  create",
        "    runs every second; next: 2027-01-15 08:00:01, 2027-01-15 08:00:02, 2027-01-15 08:00:03 UTC",
        "+ b  create",
        "    runs once, at 2030-01-01 00:00:00 UTC; next: 2030-01-01 00:00 UTC",
    ]
    assert shell.ok("apply", "-f", str(path)).endswith("applied: 2 created\n")
    assert "nothing to do" in shell.ok("job", "apply", "-f", str(path))
    assert shell("plan", "-f", str(path), "--detailed-exitcode").exit_code == 0
    path.write_text('owner = "ops"\n' + FILE.replace("every", "retry = 3\nevery"))
    assert "    retry: – → {max = 3}\n" in shell.ok("plan", "-f", str(path))
    path.write_text('owner = "ops"\n[[jobs]]\nname = "a"\nevery = "2s"\nshell = "true"\n')
    output = shell.ok("apply", "-f", str(path), "--prune", "--dry-run")
    runs = "    runs every 2 seconds; next: 2027-01-15 08:00:02, 2027-01-15 08:00:04, 2027-01-15 08:00:06 UTC\n"
    assert output == f"~ a\n    every: 1s → 2s\n{runs}- b  delete\nwould change: 1 to update, 1 to delete\n"
    assert shell.ok("apply", "-f", str(path), "--prune").endswith("applied: 1 updated, 1 deleted\n")
    assert shell.ok("job", "list", "-o", "name").split() == ["a"]


def test_the_views_show_a_container(shell: Shell) -> None:
    line = 'container = {image = "app:1", command = ["sync"], pull = "never"}'
    shell.ok("apply", "-f", "-", stdin=f'[[jobs]]\nname = "a"\n{line}')
    assert line in shell.ok("job", "export")
    assert "app:1" in shell.ok("job", "show", "a")
    assert "container" in shell.ok("job", "list", "-o", "wide").split()


def test_add_names_a_missing_node_and_says_when_the_job_runs(shell: Shell) -> None:
    assert "this cluster has no node n9" in shell.ok("job", "add", "b", "--node", "n9", "--shell", "true")
    assert "runs at 02:00 (Europe/Berlin)\n" in shell.ok(
        "job", "add", "c", "--schedule", "0 2 * * *", "--tz", "Europe/Berlin", "--shell", "true"
    )


def test_a_repeated_apply_reports_the_changes_of_its_first_attempt(
    shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("peercron.client.idempotency.key_header", lambda method, path: {"Idempotency-Key": "same"})
    both = {"PEERCRON_ADDR": f"{shell.url},{shell.url}"}
    assert "applied: 2 created" in shell.ok("apply", "-f", "-", stdin=FILE, **both)
    assert "applied: 2 jobs (the first answer was lost)" in shell.ok("apply", "-f", "-", stdin=FILE, **both)


def test_exported_jobs_can_be_applied_without_a_change(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=FILE)
    exported = shell.ok("job", "export")
    assert "nothing to do" in shell.ok("apply", "-f", "-", stdin=exported)
    assert [job["name"] for job in shell.json("job", "export")["jobs"]] == ["a", "b"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [("a = = 1", "line 1"), ("[[jobs]]\nname = 1", "jobs[0].name: must be text in quotes"), ("jbs = 1", "mean jobs?")],
)
def test_an_invalid_file_is_reported_and_changes_nothing(
    shell: Shell, tmp_path: Path, text: str, expected: str
) -> None:
    path = tmp_path / "jobs.toml"
    path.write_text(text)
    result = shell("apply", "-f", str(path))
    assert result.exit_code == 2
    assert expected in result.stderr
    assert shell("apply", "-f", str(tmp_path / "none")).exit_code == 2
    assert shell.json("job", "list") == []


def test_a_problem_names_the_line_and_the_job(shell: Shell, tmp_path: Path) -> None:
    path = tmp_path / "jobs.toml"
    job = '[[jobs]]\nname = "{}"\nshell = "x"\n'
    path.write_text(job.format("a") + job.format("b") + 'schedule = "61 * * * *"\nretry = {max = 99}\n')
    lines = shell("plan", "-f", str(path)).stderr.splitlines()
    assert lines[0].startswith(f"peercron: {path}:7: job b: schedule: minute: '61'")
    assert json.loads(shell("plan", "-f", str(path), "-o", "json").stderr)["errors"][0]["path"] == "jobs[1].schedule"
    path.write_text('version = 1\n[defaults]\ntz = "UTC"\n')
    assert f"{path}:3: defaults.tz: unknown key; write timezone" in shell("plan", "-f", str(path)).stderr
    path.write_text('{"jobs": [\n{"name": "a", "shell": "x"},\n{"name": "b", "shell": ""}]}')
    assert f"{path}:3: job b: shell: must not be empty" in shell("apply", "-f", str(path)).stderr


def test_equal_problems_are_summed_up(shell: Shell) -> None:
    jobs = [{"name": f"job-{n}", "shell": "x", "schedule": f"{60 + n} * * * *"} for n in range(5_000)]
    lines = shell("plan", "-f", "-", stdin=json.dumps({"jobs": jobs})).stderr.splitlines()
    assert [line for line in lines if "job-2" in line]
    assert lines[3:] == ["peercron: … and 4,997 more like this"]


def test_ten_thousand_jobs_are_applied_together(shell: Shell) -> None:
    jobs = [{"name": f"job-{n}", "every": "1h", "shell": f"echo {n:0100}"} for n in range(10_000)]
    document = json.dumps({"jobs": jobs})
    assert shell.ok("apply", "-f", "-", "--timeout", "4m", stdin=document).endswith("applied: 10000 created\n")
    assert len(shell.node.state.jobs) == 10_000


@pytest.mark.parametrize("command", [("plan",), ("apply", "--dry-run")])
def test_a_plan_without_an_answer_has_changed_nothing(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, command: tuple[str, ...]
) -> None:
    def time_out(*_: object) -> None:
        raise OutcomeUnknown("no response from n1: timed out; the request may have been carried out")

    monkeypatch.setattr("peercron.client.blocking_connection.Connection._send", time_out)
    result = shell(*command, "-f", "-", "--timeout", "10ms", stdin=FILE)
    assert (result.exit_code, "may have been" in result.stderr) == (4, False)
    assert "no response from n1: timed out; a plan changes nothing" in result.stderr


def test_logs_follow_one_run_after_another(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    followed: list[str] = []

    def print_until_ended(options: object, run_id: str, *, times: bool) -> None:
        """Print nothing, and start another run. The third call acts like Ctrl-C."""
        followed.append(run_id)
        if len(followed) == 3:
            raise KeyboardInterrupt
        shell.node_does(shell.node.do(RunJob("default/a")))

    monkeypatch.setattr("peercron.cli.jobs.run_output._print_until_ended", print_until_ended)
    shell.ok("job", "add", "a", "--shell", "true", "--overlap", "allow")
    shell.ok("job", "run", "a")
    shell.ok("job", "run", "a")
    result = shell("job", "logs", "-f", "a")
    assert result.exit_code == 130
    assert followed == [run.id for run in all_runs(shell.node.state)][1:]


def test_following_logs_says_if_runs_are_missing(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    followed: list[str] = []

    def print_until_ended(options: object, run_id: str, *, times: bool) -> None:
        """Print nothing. The first call starts more runs than one response has, and the third acts like Ctrl-C."""
        followed.append(run_id)
        if len(followed) == 3:
            raise KeyboardInterrupt
        for _ in range(3 if len(followed) == 1 else 0):
            shell.node_does(shell.node.do(RunJob("default/a")))

    monkeypatch.setattr("peercron.cli.jobs.run_output._print_until_ended", print_until_ended)
    monkeypatch.setattr("peercron.cli.jobs.run_output.RUNS", 2)
    shell.ok("job", "add", "a", "--shell", "true", "--overlap", "allow")
    shell.ok("job", "run", "a")
    result = shell("job", "logs", "-f", "a")
    ids = [run.id for run in all_runs(shell.node.state)]
    assert followed == [ids[0], *ids[2:]]
    assert result.stderr.count("runs are missing here") == 1


def test_a_run_by_hand_accepts_parameters(shell: Shell) -> None:
    shell.ok("job", "add", "hello", "--every", "1h", "--shell", "true")
    shell.ok("job", "run", "hello", "--param", "day=mon", "--param", "query=a=b")
    assert shell.json("run", "show", run_in(shell))["params"] == {"day": "mon", "query": "a=b"}
    assert "params     day=mon, query=a=b" in shell.ok("run", "show", run_in(shell))
    wrong = shell("job", "run", "hello", "--param", "day")
    assert (wrong.exit_code, "must be NAME=VALUE, got 'day'" in wrong.stderr) == (2, True)


def test_failback_returns_to_the_first_node_once(shell: Shell) -> None:
    shell.ok("job", "add", "hello", "--mode", "standby", "--node", "n1", "--shell", "true")
    assert 'job "hello" returns to n1 with its next run' in shell.ok("job", "failback", "hello")
    again = shell("job", "failback", "hello")
    assert (again.exit_code, "the job is already on n1" in again.stderr) == (6, True)


def test_a_run_shows_why_its_node_was_chosen(shell: Shell) -> None:
    shell.ok("job", "add", "hello", "--mode", "turns", "--shell", "true")
    shell.ok("job", "run", "hello")
    assert "why this node: the only node in the rotation" in shell.ok("run", "show", run_in(shell))
    assert "turns" in shell.ok("job", "list")


def test_slices_show_the_node_of_each_slot_and_unreported_runs(shell: Shell) -> None:
    added = ("--mode", "slice", "--slice", "10s", "--node", "n1", "--node", "n2", "--shell", "true")
    assert "See when each node has its turn:  peercron job next turn" in shell.ok(
        "job", "add", "turn", "--every", "10s", *added
    )
    output = shell.ok("job", "next", "turn", "-n", "2")
    assert "NODE" in output
    assert {"n1", "n2"} == {row["node"] for row in shell.json("job", "next", "turn", "-n", "2")}
    shown = shell.ok("job", "slices", "a")
    assert "unreported  1" in shown
    assert "failed" in shown
    assert shell.json("job", "slices", "ops/b")["untold"][0]["exit_code"] == 3
    unknown = shell("job", "slices", "nobody")
    assert (unknown.exit_code, 'has no job "nobody" in mode slice' in unknown.stderr) == (3, True)


@pytest.mark.parametrize(
    ("row", "text"),
    [
        ({"schedule": "0 2 * * *", "timezone": "Europe/Berlin"}, "0 2 * * *  Europe/Berlin"),
        ({"every": "30s"}, "every 30s"),
        ({"when": 'state("x") < 1'}, 'when state("x") < 1'),
        ({"on": {"event": "default/restocked"}}, "on event"),
        ({"webhook": True}, "webhook"),
        ({}, "–"),
    ],
)
def test_the_trigger_of_a_job_is_shown(row: dict[str, Any], text: str) -> None:
    assert trigger_text(row) == text


def test_a_long_list_is_printed_page_by_page(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    names = [f"j{n}" for n in range(5)]
    for name in names:
        shell.ok("job", "add", name, "--shell", "true")
    whole = shell.ok("job", "list")
    printed: list[str] = []
    monkeypatch.setattr("peercron.cli.pagination.PAGE", 2)
    monkeypatch.setattr("peercron.cli.output.click.echo", lambda text, **_: printed.append(text))
    shell.ok("job", "list")
    assert [len(page.splitlines()) for page in printed] == [3, 2, 1]
    assert "\n".join(printed) + "\n" == whole
    monkeypatch.undo()
    monkeypatch.setattr("peercron.cli.pagination.PAGE", 2)
    assert [row["name"] for row in shell.json("job", "list")] == names
    assert shell.ok("job", "list", "-o", "name").split() == names


def test_changed_jobs_are_printed_as_json(shell: Shell) -> None:
    for name in "ab":
        shell.ok("job", "add", name, "--mode", "standby", "--node", "n1", "--shell", "true")
    assert [(job["name"], job["paused"]) for job in shell.json("job", "pause", "a", "b")] == [("a", True), ("b", True)]
    assert [job["paused"] for job in shell.json("job", "resume", "a", "b")] == [False, False]
    assert shell.json("job", "failback", "a")["incumbent"] == "n1"
    assert {job["deleted"] for job in shell.json("job", "rm", "a", "b")} == {"default/a", "default/b"}
