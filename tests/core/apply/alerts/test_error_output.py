"""The error output of a line of a crontab reaches its channels, at most once a day."""

from __future__ import annotations

import json
from dataclasses import replace
from itertools import pairwise
from random import Random

import pytest

from peercron.alerts.details import Context
from peercron.alerts.message import message_of
from peercron.alerts.services import pagerduty, webhook
from peercron.core.commands.alerts import ReportProblems, SetChannel, SilenceAlerts
from peercron.core.commands.jobs import DeleteJob
from peercron.core.commands.runs import RunJob
from peercron.core.limits import ERROR_OUTPUT_BYTES_MAX, SHARDS_SHOWN_MAX
from peercron.core.model.alerts import ChannelKind, ProblemKind, ProblemReport
from peercron.core.model.namespaces import Namespace
from peercron.core.model.policies import Mode, Notify
from peercron.core.model.runs import RunState
from peercron.core.model.task_kinds import NOT_NOW_EXIT_CODE, CommandTask, EnvEntry, SecretSource
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.job_problems import ERROR_OUTPUT_OPEN_MS_MAX
from peercron.core.queries.alerts.error_output import reports_error_output
from peercron.core.queries.runs.lookups import last_ended_run, last_entry
from peercron.views.problems.problem import verdict_of
from tests.core.apply.alerts.watched_cluster import FAILED, MINUTE, SUCCEEDED, WatchedCluster
from tests.core.builders import finished, job
from tests.views.listed_problems import listed

HOUR, DAY = 60 * MINUTE, 24 * 60 * MINUTE
KEY = "default/job"
LINE = CommandTask(shell="mysqldump -ptulip4garden shop | gzip > shop.sql.gz", is_of_crontab=True)
DENIED = "mysqldump: Got error: 1045: Access denied for user 'shop'"
METER = "  % Total    % Received % Xferd\n100  1256  100  1256    0     0   9k      0\n"
OPENED, AGAIN, ENDED = (f"{what} error_output job" for what in ("opened", "reminder", "ended"))


class Shop(WatchedCluster):
    """Has a line that tells PagerDuty (ops) and a mailbox (mail)."""

    def __init__(self) -> None:
        super().__init__()
        self.do(SetChannel("mail", ChannelKind.MAIL, "ops@example.org"))
        self.define()

    def define(self, **keys) -> None:
        self.put(**{"task": LINE, "trigger": ManualTrigger(), "notify": Notify(("ops", "mail"))} | keys)

    def run(self, errors: str = DENIED, outcome=SUCCEEDED, *, after_ms: int = MINUTE, **end) -> None:
        self.wait(step_ms=after_ms)
        self.do(RunJob(KEY))
        self.do(finished(self.running()[0], outcome, finished_ms=self.now_ms, error_output=errors, **end))
        self.look()

    def verdict(self) -> str:
        return verdict_of(listed(self.state), has_leader=True, members_are_well=True)

    def last_run(self):
        return last_ended_run(self.state, job(self.state, "job").uid)


@pytest.fixture
def shop() -> Shop:
    return Shop()


def test_the_message_names_job_node_and_error_but_not_the_command(shop: Shop) -> None:
    shop.run(f"\x1b[31m{DENIED}\npcr_run_{'0f' * 20}_42_7f/1\n")
    assert shop.last_run().state is RunState.SUCCEEDED
    shop.state.ended_runs.clear()  # quiet hours can outlast the run
    assert shop.told() == [OPENED]
    message = shop.message
    assert message.title == "[shop] job job wrote error output"
    event = pagerduty.event_of("key", message, message.entries[0])
    assert event["payload"]["source"] == "a"
    texts = [message.subjects[0].text(with_output=False), json.dumps(event), json.dumps(webhook.body_of(message))]
    for text in (message.text, *texts):
        assert all(part in text for part in (DENIED, "the run on a ", "exec 2>&1;"))
        assert not any(part in text for part in ("tulip", "\x1b", "0f0f"))


def test_the_channel_of_another_team_gets_no_error_text(shop: Shop) -> None:
    shop.state.namespaces.update(default=Namespace("default"), bank=Namespace("bank", channels=("mail",)))
    shop.run()
    message = message_of(
        shop.state, "shop", "mail", shop.state.notices["mail"], context=Context(teams=frozenset({"bank"}))
    )
    assert message.title == "[shop] job in another namespace wrote error output"
    assert "denied" not in json.dumps(webhook.body_of(message))


def test_standard_output_alone_sends_nothing(shop: Shop) -> None:
    shop.run("", output_tail=DENIED)
    assert (shop.open(), shop.state.notices) == ([], {})


@pytest.mark.parametrize(
    "keys",
    [
        {"task": replace(LINE, is_of_crontab=False)},
        {"task": replace(LINE, env=(EnvEntry("MAILTO", SecretSource.LITERAL, ""),))},
        {"mailto": "ann@example.org"},
    ],
)
def test_only_a_line_without_mailto_reports_its_error_output(shop: Shop, keys) -> None:
    assert reports_error_output(job(shop.state, "job").definition)
    shop.define(**keys)
    assert not reports_error_output(job(shop.state, "job").definition)
    shop.run()
    assert shop.open() == []


def test_a_quiet_job_tells_nobody(shop: Shop) -> None:
    shop.define(notify=Notify(is_quiet=True))
    shop.run()
    assert (shop.open(), shop.state.notices) == (["error_output job"], {})


def test_a_silence_holds_the_message_back(shop: Shop) -> None:
    shop.do(SilenceAlerts("job", HOUR))
    shop.run()
    assert shop.told() == []
    shop.wait(step_ms=HOUR)
    assert shop.told() == [OPENED]


@pytest.mark.parametrize("seed", range(10))
def test_a_job_that_writes_on_and_off_causes_one_message_a_day(shop: Shop, seed: int) -> None:
    dice, told_ms = Random(seed), []
    shop.define(notify=Notify(("mail",), remind_ms=HOUR))
    for _ in range(150):
        shop.run(dice.choice([DENIED, ""]), after_ms=dice.choice([MINUTE, HOUR, 3 * HOUR]))
        notices = list(shop.state.notices.get("mail", {}).values())
        assert set(shop.told("mail")) <= {OPENED, AGAIN}
        told_ms += [notice.at_ms for notice in notices]
    assert len(told_ms) >= 5
    assert min(later - earlier for earlier, later in pairwise(told_ms)) >= DAY


def test_the_error_of_the_next_day_is_sent_although_its_run_was_faster(shop: Shop) -> None:
    shop.run()
    assert shop.told("mail") == [OPENED]
    shop.run("gzip: No space left on device", after_ms=DAY - 5 * MINUTE)
    assert shop.told("mail") == []
    shop.wait(5)
    assert shop.told("mail") == [AGAIN]
    assert shop.message.title == "[shop] job job wrote error output (2 times)"
    assert "No space left" in shop.message.text
    shop.wait(3, DAY)
    assert shop.told("mail") == [], "no run has written anything since"


def test_only_pagerduty_hears_of_the_end_and_only_after_the_day(shop: Shop) -> None:
    shop.run()
    shop.run()
    shop.run("")
    assert (shop.told(), shop.told("mail"), shop.verdict()) == ([OPENED], [OPENED], "healthy")
    shop.wait(step_ms=DAY)
    assert (shop.told(), shop.told("mail"), shop.open()) == ([ENDED], [], [])


def test_an_incident_ends_although_the_job_never_runs_again(shop: Shop) -> None:
    shop.run()
    shop.wait(7, DAY)
    assert shop.told() == [OPENED]
    shop.wait(step_ms=ERROR_OUTPUT_OPEN_MS_MAX - 7 * DAY)
    assert shop.told() == [ENDED]


def test_only_pagerduty_hears_that_the_job_was_deleted(shop: Shop) -> None:
    shop.run()
    assert shop.told() == shop.told("mail") == [OPENED]
    shop.do(DeleteJob(KEY))
    assert (shop.told(), shop.told("mail")) == (["gone error_output job"], [])


def test_an_outdated_report_of_the_end_allows_no_second_message(shop: Shop) -> None:
    shop.run()
    shop.do(ReportProblems((ProblemReport(ProblemKind.ERROR_OUTPUT, KEY, False),)))
    shop.run()
    assert shop.told("mail") == [OPENED]


def test_a_new_channel_gets_one_message(shop: Shop) -> None:
    shop.define(notify=Notify(("ops",)))
    shop.run()
    shop.wait(step_ms=2 * DAY)
    shop.define(notify=Notify(("mail",)))
    shop.run()
    assert shop.told("mail") == [OPENED]


def test_a_failed_run_has_one_alert_with_its_error_output(shop: Shop) -> None:
    shop.run("Zugriff verweigert\n", FAILED, exit_code=2, output_tail="Zugriff verweigert\n" + "row\n" * 50)
    assert shop.told() == ["opened failed job"]
    assert "error: Zugriff verweigert\n  Zugriff verweigert\n  ...\n  row\n" in shop.message.text


@pytest.mark.parametrize(("errors", "what"), [("", "recovered"), (DENIED, "ended")])
def test_a_success_is_an_all_clear_only_without_error_output(shop: Shop, errors: str, what: str) -> None:
    shop.run()
    shop.run("", FAILED)
    shop.told()
    shop.run(errors)
    assert shop.told() == [f"{what} failed job"]
    assert ("is well again" in shop.message.title) == (not errors)


def test_a_run_that_a_guard_has_skipped_is_heard_and_ends_no_problem(shop: Shop) -> None:
    shop.run("sh: 1: [: Illegal number", exit_code=NOT_NOW_EXIT_CODE)
    assert (last_entry(shop.state, job(shop.state, "job").uid).outcome, shop.told()) == (RunState.SKIPPED, [OPENED])
    shop.run("", exit_code=NOT_NOW_EXIT_CODE, after_ms=2 * DAY)
    assert shop.open() == ["error_output job"]


@pytest.mark.parametrize(("errors", "verdict"), [(DENIED, "attention"), (METER, "healthy")])
def test_all_error_output_is_listed_but_only_an_error_needs_attention(shop: Shop, errors: str, verdict: str) -> None:
    shop.run(errors)
    (problem,) = listed(shop.state)
    assert (shop.verdict(), problem.is_shown, problem.is_wrong) == (verdict, True, verdict == "attention")


def test_the_state_keeps_a_bounded_piece(shop: Shop) -> None:
    shop.run("ä" * 9_999)
    assert len(shop.state.problems[f"error_output {KEY}"].error_output.encode()) == ERROR_OUTPUT_BYTES_MAX


@pytest.mark.parametrize("shards", [2, SHARDS_SHOWN_MAX + 3])
def test_a_run_on_many_nodes_makes_one_message(shop: Shop, shards: int) -> None:
    shop.define(mode=Mode.PARALLEL, shards=shards)
    shop.do(RunJob(KEY))
    for n in range(shards):
        shard = next(run for run in shop.state.runs.values() if run.live_attempt is not None)
        shop.do(finished(shard, error_output=DENIED if n else ""))
    assert shop.told() == [OPENED]
    assert sum(bool(attempt.error_output) for attempt in shop.last_run().tries) == 1
