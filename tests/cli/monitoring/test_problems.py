"""All views name the same problems and the same repairs, and a repair does the undone work once."""

from __future__ import annotations

import json
import re
from dataclasses import replace

import click
import pytest

from peercron.alerts.message import message_of
from peercron.client import Connection
from peercron.core.commands.alerts import SetChannel
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.runs import Backfill, CancelRun, RunJob
from peercron.core.model.alerts import ChannelKind, Notice, NoticeKind
from peercron.core.model.policies import Mode, Require
from peercron.core.model.runs import AttemptState
from peercron.core.names import short_name
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.views.problems.repair_texts import repair_text
from tests.cli.conftest import Shell
from tests.cli.monitoring.troubled_cluster import HOURLY, JOBS, TOKEN, WORKERS, TroubledCluster, error_of, step
from tests.core.builders import HOUR, definition, finished, fired, started

WORDS = {"healthy": "healthy", "attention": "needs attention", "degraded": "degraded", "not_planning": "plans no slots"}


@pytest.fixture
def cluster(shell: Shell) -> TroubledCluster:
    return TroubledCluster(shell)


def get(cluster: TroubledCluster, path: str):
    return Connection((cluster.shell.url,), 10, TOKEN).request("GET", path).json


def command_of(row) -> str:
    return (row.get("repair") or {}).get("command", "")


def home(cluster: TroubledCluster) -> set[tuple[str, str]]:
    """Return (subject, command) for each problem on the dashboard's Home."""
    groups = get(cluster, "/v1/problems")["problems"]
    of_jobs = [job for group in groups if group["kind"] != "disconnected" for job in group["jobs"]]
    return {(group["subject"], command_of(group)) for group in groups} | {(j["key"], command_of(j)) for j in of_jobs}


def agreed_problems(cluster: TroubledCluster) -> set[tuple[str, str]]:
    """Return the problems of Home, after comparing all other views with them."""
    expected, answer = home(cluster), get(cluster, "/v1/problems")
    report = json.loads(cluster.run("peercron report --since 2027-01-15T00:00:00Z -o json").stdout)
    assert {(row["name"], row["command"]) for row in report["troubles"] if row["command"]} == expected
    assert report["wrong"] == (answer["verdict"] != "healthy")

    doctor = json.loads(cluster.run("peercron doctor -o json").stdout)["findings"]
    assert {(row["where"].split()[1], command_of(row)) for row in doctor if "repair" in row} == expected

    alerts = get(cluster, "/v1/alerts")
    rows = [row for row in alerts["alerts"] + alerts["without_alert"] if "covered_by" not in row]
    assert {(row["subject"], command_of(row)) for row in rows} == expected
    for alert, row in zip(
        sorted(cluster.state.problems.values(), key=lambda a: a.since_ms), alerts["alerts"], strict=True
    ):
        message = message_of(cluster.state, "c", "ops", {1: Notice(NoticeKind.OPENED, alert, alert.last_ms)})
        assert f": {repair_text(row.get('repair'))}\n" in f"{message.text}\n"
        assert f"{row['wording']['of']} {short_name(row['subject'])} {row['wording']['words']}" in message.title
    said = [
        (short_name(each["subject"]), each["wording"]["words"]) for each in answer["problems"] if "flow" not in each
    ]

    navigation = get(cluster, "/v1/overview/navigation")
    assert (navigation["verdict"], navigation["problems"]) == (answer["verdict"], answer["total"])
    errors = {group["last_line"] for group in answer["problems"] if group["kind"] in ("failed", "flow")}
    assert errors <= {error_of(short_name(subject)) for subject, _ in expected}
    for view in ("top --once", "status", "doctor", "alert list"):
        text = cluster.run(f"peercron {view}").stdout
        assert [each for each in (*errors, *(command for _, command in expected)) if each not in text] == [], text
        if view != "doctor":
            assert [each for each in said if " ".join(each) not in " ".join(text.split())] == [], text
        if view in ("top --once", "status"):
            assert f"  {WORDS[answer['verdict']]}  " in text.splitlines()[0]
    return expected


def flapping(cluster: TroubledCluster) -> set[tuple[str, str]]:
    """Return the jobs that fail and succeed by turns. That leaves no work undone, and only time can end it."""
    groups = get(cluster, "/v1/problems")["problems"]
    return {(group["subject"], group["command"]) for group in groups if group["kind"] == "flapping"}


def repair(cluster: TroubledCluster, command: str) -> None:
    result = cluster.run(command)
    assert result.exit_code == 0, (command, result.output)
    cluster.settle()


@pytest.mark.parametrize("seed", [*range(6), *[pytest.param(n, marks=pytest.mark.exhaustive) for n in range(6, 300)]])
def test_all_views_agree_and_their_repairs_do_each_piece_of_undone_work_once(shell: Shell, seed: int) -> None:
    cluster = TroubledCluster(shell, seed)
    cluster.do(SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    cluster.make_troubles()
    cluster.fails = lambda work: False
    problems = agreed_problems(cluster)
    assert {f"default/{name}" for name, *_ in cluster.undone} <= {subject for subject, _ in problems} | {
        *(f"default/{name}" for name in ("mail", "render", "migrate", "reindex"))  # their queue or host is named
    }
    for command in sorted(command for _, command in problems if "confirm-down" in command):
        repair(cluster, command)
    for returned in cluster.lost:
        cluster.do(returned)
    cluster.shell.clock.step_wall(60_000)
    cluster.settle()
    for turn in range(40):
        problems = (agreed_problems(cluster) if turn == 1 else home(cluster)) - flapping(cluster)
        if not problems:
            break
        successes = cluster.successes.total()
        repair(cluster, command := cluster.random.choice(sorted(problems))[1])
        assert cluster.successes.total() > successes, f"{command} has done no work"
        assert command not in {command for _, command in home(cluster)}
    assert (agreed_problems(cluster), cluster.undone, cluster.state.runs) == (flapping(cluster), set(), {})
    assert set(cluster.successes.values()) <= {1}, "no work is done twice"
    slots = [{slot for job, slot, _ in cluster.successes if job == name} for name in ("extract", "load")]
    assert slots[0] == slots[1], "each flow has reached its end"
    codes = {cluster.run(f"peercron {view}").exit_code for view in ("report", "alert list")}
    assert codes == {5 if flapping(cluster) else 0}


def hours(cluster: TroubledCluster, outcomes: str) -> None:
    """Let the slots of the job backup pass: "x" fails, "." succeeds, and "p" is skipped by a pause."""
    cluster.add(JOBS["runs"][0])
    for outcome in outcomes:
        cluster.fails = lambda work, outcome=outcome: outcome == "x"
        cluster.do((PauseJob if outcome == "p" else ResumeJob)("default/backup"))
        cluster.next_hour()
    cluster.fails = lambda work: False


def test_only_the_shard_that_has_failed_runs_again(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["shards"])
    cluster.fails = lambda work: work[2] == "w2.1"
    cluster.next_hour()
    cluster.fails = lambda work: False
    ((_, command),) = home(cluster)
    assert re.fullmatch(r"peercron run retry \S+ --failed", command)
    repair(cluster, command)
    assert (list(cluster.successes.values()), home(cluster)) == ([1] * len(WORKERS), set())


def test_a_failed_item_is_replayed_and_its_run_is_not_retried(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["items"])
    cluster.fails = lambda work: True
    cluster.do(PutItem("default", "mails", b"1"))
    cluster.settle()
    (group,) = get(cluster, "/v1/problems")["problems"]
    assert group["repair"] == get(cluster, f"/v1/runs/{group['jobs'][0]['run']}")["repair"]
    assert (group["repair"]["kind"], group["repair"]["queue"]) == ("replay_queue", "default/mails")


def test_slots_stay_undone_after_a_later_success_and_one_backfill_does_them(cluster: TroubledCluster) -> None:
    hours(cluster, "xxxx.xxxxx.")
    answer = get(cluster, "/v1/problems")
    (group,) = answer["problems"]
    assert (group["recovered"], group["jobs"][0]["open_slots"], answer["ended"]) == (True, 9, [])
    assert (answer["verdict"], cluster.run("peercron report").exit_code) == ("healthy", 0)
    repair(cluster, group["command"])
    assert (list(cluster.successes.values()), home(cluster)) == ([1] * 11, set())


def test_a_backfill_begins_where_the_failures_began_although_the_period_is_shorter(cluster: TroubledCluster) -> None:
    hours(cluster, ".xxx.")
    (line,) = get(cluster, "/v1/report?since=90m")["troubles"]
    assert {("default/backup", line["command"])} == home(cluster)
    assert line["repair"]["kind"] == "backfill"


def test_a_slot_stays_undone_if_its_backfill_was_cancelled_and_the_retry_has_failed(cluster: TroubledCluster) -> None:
    cluster.add(JOBS["runs"][0])
    cluster.do(Backfill("default/backup", (cluster.state.now_ms // HOUR * HOUR,)))
    (run,) = cluster.state.runs.values()
    cluster.do(CancelRun(run.id))
    cluster.do(finished(run, AttemptState.CANCELLED))
    cluster.fails = lambda work: True
    repair(cluster, f"peercron run retry {run.id}")
    hours(cluster, ".")
    ((_, command),) = home(cluster)
    repair(cluster, command)
    assert cluster.undone == set()


def test_a_backfill_spans_no_slot_that_a_pause_has_skipped(cluster: TroubledCluster) -> None:
    hours(cluster, "xxpxx")
    for _ in range(2):
        ((_, command),) = home(cluster)
        repair(cluster, command)
    assert (cluster.successes.keys(), home(cluster)) == (cluster.failed, set())


def test_an_attempt_on_a_lost_worker_can_be_confirmed_down_from_its_page(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["lost worker"])
    cluster.lose_worker()
    assert get(cluster, "/v1/overview/navigation")["verdict"] == "degraded"
    assert cluster.run("peercron doctor").stdout.splitlines()[-1].startswith("peercron: degraded")
    status = cluster.run("peercron status")
    assert ("  degraded  " in status.stdout, status.exit_code) == (True, 0)
    (running,) = get(cluster, "/v1/overview/activity")["running"]
    (attempt,) = get(cluster, f"/v1/runs/{running['id']}")["attempts"]
    assert running["disconnected"]
    assert attempt["repair"] == get(cluster, "/v1/problems")["problems"][0]["repair"]
    assert attempt["repair"]["command"] == "peercron worker confirm-down w9"


def test_an_edit_before_the_failures_can_be_undone_as_printed(cluster: TroubledCluster) -> None:
    hours(cluster, ".")
    cluster.add(replace(JOBS["runs"][0], timeout_ms=1_000))
    cluster.fails = lambda work: True
    cluster.next_hour()
    repair(cluster, get(cluster, "/v1/problems")["problems"][0]["change"]["repair"]["command"])
    assert [job.definition for job in cluster.state.jobs.values()] == JOBS["runs"][:1]
    assert "repair" not in get(cluster, "/v1/problems")["problems"][0].get("change", {})


def fail_once(cluster: TroubledCluster, name: str, node: str = "") -> str:
    """Let one slot pass in which only this job fails, on this node or on all. Return the command of its repair."""
    cluster.do(SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    cluster.fails = lambda work: work[0] == name and node in ("", work[2])
    cluster.next_hour()
    cluster.fails = lambda work: False
    ((_, command),) = agreed_problems(cluster)
    return command


def views_without(cluster: TroubledCluster, note: str, *more: str) -> list[str]:
    views = ("report --since 2027-01-15T00:00:00Z", "doctor", "alert list", "status", "top --once", *more)
    texts = {view: cluster.run(f"peercron {view}").output for view in views}
    for alert in cluster.state.problems.values():
        notices = {1: Notice(NoticeKind.OPENED, alert, alert.last_ms)}
        texts[f"message {alert.kind}"] = message_of(cluster.state, "c", "ops", notices).text
    return [view for view, text in texts.items() if note not in " ".join(text.split())]


@pytest.mark.parametrize(("failing", "repeated"), [("load", ["each"]), ("rates", [])])
def test_all_views_name_the_successes_that_a_repair_repeats(cluster: TroubledCluster, failing, repeated) -> None:
    cluster.add(
        definition("extract", trigger=HOURLY),
        step("load", "extract"),
        definition("rates", trigger=HOURLY),
        step("mail", "load", require=Require.ALL_DONE),
        step("file", "mail"),
        step("undo", "load", require=Require.ANY_FAILED),
        step("tell", "undo"),
        step("invoice", "extract", "rates", require=Require.ALL_DONE),
        step("each", "extract", "load", require=Require.ANY_SUCCEEDED, is_forbid_explicit=True),
    )
    command = fail_once(cluster, failing)
    assert views_without(cluster, command + " # also repeats each, which had succeeded" * len(repeated)) == []
    assert ("# also repeats" in cluster.run("peercron flow list").output) == bool(repeated)
    repair(cluster, command)
    assert [name for (name, *_), times in cluster.successes.items() if times > 1] == repeated


@pytest.mark.parametrize("paused", ["rates", "load"])
def test_a_repair_says_which_pause_would_stop_it(cluster: TroubledCluster, paused: str) -> None:
    cluster.add(definition("extract", trigger=HOURLY), step("rates", "extract"), step("load", "rates"))
    command = fail_once(cluster, "rates")
    cluster.do(PauseJob(f"default/{paused}"))
    assert views_without(cluster, f"first resume {paused}", "flow show extract") == []
    cluster.do(ResumeJob(f"default/{paused}"))
    assert "first resume" not in cluster.run("peercron status").output
    repair(cluster, command)
    assert home(cluster) == set()


def test_the_commands_for_flows_advise_no_retry_that_repeats_shards(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["flows"])
    command = fail_once(cluster, "spread", "w2.1")
    for view in ("flow list", "flow show extract"):
        text = cluster.run(f"peercron {view}").output
        assert (command in text, "flow retry" in text) == (True, False), text


def test_a_run_whose_shards_are_repaired_advises_no_second_retry(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["shards"])
    command = fail_once(cluster, "patch", "w2.1")
    show = f"peercron run show {command.split()[3]}"
    assert command in cluster.run(show).output
    repair(cluster, command)
    assert "run retry" not in cluster.run(show).output


@pytest.mark.parametrize(("missed", "kind"), [(1, "run retry"), (3, "job backfill")])
@pytest.mark.parametrize("fails", [False, True])
def test_a_missed_slot_of_mode_queue_has_no_item_that_could_do_its_work(cluster, missed, kind, fails) -> None:
    cluster.do(SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    cluster.add(*JOBS["posted runs"])
    cluster.next_hour()
    cluster.fails = lambda work: fails
    cluster.shell.clock.step_wall(missed * HOUR)
    cluster.next_hour()
    cluster.fails = lambda work: False
    groups = get(cluster, "/v1/problems")["problems"]
    commands = {group["kind"]: group["command"] for group in groups}
    assert commands["missed"].startswith(f"peercron {kind}")
    assert {command for _, command in agreed_problems(cluster)} == set(commands.values())
    for command in commands.values():
        repair(cluster, command)
    assert (list(cluster.successes.values()), home(cluster)) == ([1] * (missed + 2), set())


def test_a_run_of_mode_queue_is_not_retried_after_its_item_was_replayed(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["posted runs"])
    command = fail_once(cluster, "render")
    run_id = get(cluster, "/v1/problems")["problems"][0]["jobs"][0]["run"]
    repair(cluster, command)
    assert get(cluster, f"/v1/runs/{run_id}")["repair"] is None


def test_the_failure_of_a_deleted_job_is_not_blamed_on_a_new_job_of_that_name(cluster: TroubledCluster) -> None:
    hours(cluster, "x")
    cluster.do(DeleteJob("default/backup"))
    cluster.add(JOBS["runs"][0])
    assert "the job has been deleted" in cluster.run("peercron report --since 2027-01-15T00:00:00Z").stdout


@pytest.mark.parametrize("hosts", [{"workers": ("web",), "nodes": ("w1", "w3")}, {}])
def test_no_retry_is_offered_for_shards_whose_hosts_the_job_no_longer_has(cluster: TroubledCluster, hosts) -> None:
    cluster.add(*JOBS["shards"])
    run_id = fail_once(cluster, "patch", "w2.1").split()[3]
    cluster.add(definition("patch", trigger=HOURLY, mode=Mode.PARALLEL, **hosts))
    assert home(cluster) == {("default/patch", f"peercron run show {run_id}")}


def test_a_step_that_has_left_its_flow_is_not_retried_after_its_success(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["flows"])
    command = fail_once(cluster, "spread", "w2.1")
    cluster.add(definition("rates", trigger=HOURLY))  # now load is a join
    repair(cluster, command)
    for _ in range(3):
        for _, command in home(cluster):
            repair(cluster, command)
    assert [times for (name, *_), times in cluster.successes.items() if name == "load"] == [1]


def test_no_repair_repeats_a_job_that_has_become_a_later_step_since_its_success(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["runs"])
    command = fail_once(cluster, "sync")
    cluster.add(step("backup", "sync"))
    repair(cluster, command)
    assert set(cluster.successes.values()) == {1}


def test_the_run_of_an_item_is_not_retried_when_its_job_no_longer_takes_items(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["items"])
    cluster.do(PutItem("default", "mails", b"1"))
    fail_once(cluster, "mail")
    cluster.do(PauseJob("default/mail"))
    assert views_without(cluster, "peercron queue replay mails # first resume mail") == []
    cluster.add(definition("mail", trigger=HOURLY))
    assert [command for _, command in home(cluster) if "retry" in command] == []


def test_the_failed_repair_of_an_older_flow_does_not_hide_the_newer_one(cluster: TroubledCluster) -> None:
    cluster.add(*JOBS["flows"])
    for failing in (("spread", "rates"), ("spread",)):
        cluster.fails = lambda work, failing=failing: work[0] in failing
        cluster.next_hour()
    cluster.fails = lambda work: False
    (problem,) = [each for each in cluster.state.problems.values() if each.kind == "flow"]
    older = f"{cluster.state.job_uids['default/extract']}/{problem.slot_ms - HOUR}"
    repair(cluster, f"peercron run retry {find_flow(cluster.state, older).steps['default/spread'].run_id} --failed")
    repair(cluster, f"peercron flow retry {older}")
    assert {subject for subject, _ in home(cluster)} == {"default/spread"}


def test_nothing_is_called_fine_while_a_recovered_cluster_waits_for_its_workers(shell: Shell) -> None:
    shell.node.state.awaited_grace_ms = 1
    status, doctor = shell("status"), shell("doctor", "-o", "json")
    assert (status.exit_code, shell.json("status")["healthy"]) == (0, True)
    assert (status.stdout.split()[2], shell.ok("top").split()[1]) == ("degraded", "degraded")
    assert '"workers_awaited"' in doctor.stdout


def test_all_views_name_a_worker_that_keeps_causing_repeated_runs(cluster: TroubledCluster) -> None:
    cluster.add(step("bill", workers=("web",), nodes=("w2",)))
    for _ in range(3):
        run_id = cluster.do(RunJob("default/bill")).value
        cluster.do(started(cluster.state.runs[run_id]))
        cluster.shell.clock.step_wall(60_000)
        cluster.do(finished(cluster.state.runs[run_id], AttemptState.LOST))
        cluster.settle()
    assert agreed_problems(cluster) == {("w2", f"peercron run show {run_id}")}
    assert "3 runs began more than once." in cluster.run("peercron report --since 2027-01-15").stdout
    cluster.state.now_ms += 2 * HOUR  # this is no quiet hour
    cluster.shell.node.time_ahead_ms = 2 * HOUR
    cluster.state.index += 1
    assert agreed_problems(cluster) == {("w2", f"peercron run show {run_id}"), ("peercron", "peercron rewind")}
    for view in ("status", "report --since 2027-01-15"):
        text = cluster.shell(*view.split(), PEERCRON_TOKEN=TOKEN, TERM="xterm", FORCE_COLOR="1", NO_COLOR="").stdout
        first, second = (
            text.index(click.style(kind, fg="red", reset=False))
            for kind in ("plans no slots: its time is ahead", "keeps causing repeated runs")
        )
        assert first < second


def test_all_views_name_a_time_that_is_ahead(cluster: TroubledCluster) -> None:
    cluster.shell.node.time_ahead_ms = 2 * HOUR
    assert agreed_problems(cluster) == {("peercron", "peercron rewind")}
    assert {cluster.run(f"peercron {view}").exit_code for view in ("status", "doctor", "report")} == {5}


def test_a_time_ahead_covers_only_the_slots_that_it_has_made_a_job_miss(cluster: TroubledCluster) -> None:
    cluster.add(definition("before", trigger=HOURLY))
    cluster.add(definition("jumped", trigger=HOURLY))
    start_ms = cluster.state.now_ms // HOUR * HOUR
    cluster.shell.clock.step_wall(4 * HOUR)
    fired(cluster.state, start_ms + HOUR, name="before", now_ms=start_ms + 3 * HOUR)
    fired(cluster.state, start_ms + 6 * HOUR, start_ms + 7 * HOUR, name="jumped", now_ms=start_ms + 9 * HOUR)
    cluster.shell.node.time_ahead_ms = 5 * HOUR
    for view in ("status", "doctor", "report --since 2027-01-15"):
        text = cluster.run(f"peercron {view}").stdout
        assert ("before" in text, "jumped" in text, "peercron rewind" in text) == (True, False, True), text
    assert "default/jumped: at least 2 slots" in cluster.run("peercron rewind --dry-run").stdout


def test_a_time_ahead_is_the_first_reason_why_a_job_does_not_run(cluster: TroubledCluster) -> None:
    cluster.add(definition("bill", trigger=HOURLY))
    assert "rewind" not in cluster.run("peercron job explain bill").stdout
    cluster.shell.node.time_ahead_ms = 2 * HOUR
    assert re.search("2h 0m ahead.*peercron rewind", get(cluster, "/v1/jobs/bill/explain")["why"][0])
