"""Random graphs with several schedules, beside a slow and obvious model.

All daily slots lie within three hours of midnight UTC. So the model knows the night of a slot without pairing anything:
it is the nearest midnight.
"""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from dataclasses import replace
from random import Random

import pytest

from peercron.core.apply.flows import downstream_jobs, joins
from peercron.core.apply.runs import runs
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import PauseJob, PutJob, ResumeJob
from peercron.core.commands.runs import CancelFlow, CancelRun, RetryFlow, RunJob
from peercron.core.model.policies import Overlap, Require
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import CronTrigger
from peercron.core.planner import joins as join_planner
from peercron.core.planner.planner import Planner
from peercron.core.queries.flows.unfinished_flows import Cause
from peercron.core.reasons import words
from peercron.node.history import slot_outcomes
from tests.core.apply.flows.nightly_cluster import DAY, MINUTE, MONDAY, NightlyCluster, name_of, scheduled, step
from tests.core.builders import HOUR
from tests.core.invariants import violations
from tests.core.progress import overlooked

NIGHTS = 8
DAILY = (
    CronTrigger("0 2 * * *"),
    CronTrigger("30 1 * * *"),
    CronTrigger("30 23 * * *"),
    CronTrigger("30 0 * * *"),
    CronTrigger("30 2 * * *", "Europe/Berlin"),
    CronTrigger("0 19 * * *", "America/New_York"),
)
WEEKDAYS, OFTEN = CronTrigger("15 1 * * 1-5"), CronTrigger("0 */6 * * *")
REQUIRES = (*[Require.ALL_SUCCEEDED] * 4, Require.ALL_DONE, Require.ANY_FAILED)


def night_of(slot_ms):
    return (slot_ms - MONDAY + DAY // 2) // DAY


class Model:
    """The jobs, and what users have done to them. It never reads the cluster's flows, joins or reasons."""

    def __init__(self, dice):
        self.dice, self.jobs = dice, {}
        for n in range(dice.randint(2, 3)):
            self.jobs[f"daily{n}"] = scheduled(f"daily{n}", "", overlap=self._overlap())
            self.jobs[f"daily{n}"] = replace(self.jobs[f"daily{n}"], trigger=dice.choice(DAILY))
        extra = [
            scheduled("weekdays", WEEKDAYS.expression),
            scheduled("often", OFTEN.expression),
            scheduled("holidays", "45 0 * * *", exclude=("holidays",)),
            step("hook", overlap=Overlap.QUEUE_ALL),
        ]
        self.jobs |= {each.name: each for each in extra if dice.random() < 0.35}
        for n in range(dice.randint(2, 6)):
            after = self.some_upstream_jobs(list(self.jobs))
            self.jobs[f"s{n}"] = step(f"s{n}", after, require=dice.choice(REQUIRES), overlap=self._overlap())
        if dice.random() < 0.3:
            self.jobs["each"] = step("each", self.some_upstream_jobs(list(self.jobs)), require=Require.ANY_SUCCEEDED)
        #: (job, night) for what a user has paused or cancelled, and for what a user has repeated by force.
        self.stopped, self.repeated = set(), set()
        #: Job -> the last night that an edit of `after` may have touched.
        self.edited = {}

    def _overlap(self):
        return self.dice.choice((Overlap.FORBID, Overlap.FORBID, Overlap.QUEUE_ALL, Overlap.ALLOW, Overlap.REPLACE))

    def some_upstream_jobs(self, names):
        """Return one to three of these jobs. One of them runs at most once a night."""
        nightly = self.dice.choice([name for name in names if name not in ("often", "hook")])
        chosen = list(dict.fromkeys([nightly, *self.dice.sample(names, self.dice.choice((0, 1, 1, 2)))]))
        self.dice.shuffle(chosen)
        return " ".join(chosen)

    def after(self, name):
        return [name_of(key) for key in self.jobs[name].after]

    def before(self, name):
        """Return the job and all jobs before it."""
        return {name}.union(*[self.before(upstream) for upstream in self.after(name)])

    def is_due(self, name, night, slots):
        """`slots`: (job, night) for each slot that a schedule has made and no calendar excludes."""
        firsts = [each for each in self.before(name) if not self.after(each) and each != "hook"]
        is_edited = any(night <= self.edited.get(each, -1) for each in self.before(name))
        return name not in ("hook", "each") and not is_edited and all((each, night) in slots for each in firsts)

    def is_needed(self, name):
        """Return whether the job runs in a night in which nothing fails."""
        after = self.after(name)
        return not after or (self.jobs[name].require is not Require.ANY_FAILED and any(map(self.is_needed, after)))

    def touches(self, acts, name, night):
        return any((each, night) in acts for each in self.before(name))


class Week:
    def __init__(self, seed, folder, jobs=()):
        self.dice = dice = Random(seed)
        self.model = Model(dice)
        self.model.jobs = {each.name: each for each in jobs} or self.model.jobs
        self.cluster = cluster = NightlyCluster(folder)
        cluster.must(SetCalendar("holidays", ("wed",)))
        for each in self.model.jobs.values():
            cluster.must(PutJob(each))
        self.trouble = dice.choice((0.02, 0.1, 0.25))
        self.paused, self.fates, self.rows_read = set(), {}, 0
        cluster.outcome = self.outcome

    def outcome(self, run):
        dice = self.dice
        if run.id not in self.fates:
            takes_ms = 26 * HOUR if dice.random() < self.trouble / 4 else dice.choice((0, 0, 0, HOUR))
            fails = dice.random() < self.trouble
            self.fates[run.id] = (
                self.cluster.now_ms + takes_ms,
                AttemptState.FAILED if fails else AttemptState.SUCCEEDED,
            )
        ends_ms, outcome = self.fates[run.id]
        return outcome if ends_ms <= self.cluster.now_ms else None

    def run(self):
        cluster, dice = self.cluster, self.dice
        for night in range(NIGHTS):
            midnight_ms = MONDAY + night * DAY
            hook_ms = midnight_ms + dice.randint(-120, 120) * MINUTE if dice.random() > self.trouble else 0
            moments = [midnight_ms + dice.randint(-180, 600) * MINUTE for _ in range(dice.randint(0, 3))]
            for at_ms in sorted([*moments, hook_ms]):
                cluster.run_until(at_ms)
                self.note_pauses()
                if at_ms != hook_ms:
                    dice.choice(ACTS)(self, night)
                elif at_ms and "hook" in self.model.jobs:
                    cluster.must(RunJob("default/hook"))
            cluster.run_until(midnight_ms + 16 * HOUR)
            self.note_pauses()
            assert violations(cluster.state) == []
            self.check_report()
        assert overlooked(cluster.state, cluster.now_ms) == []
        self.check_nights_do_not_mix()
        self.repair_all()
        self.check_nights_do_not_mix()
        self.check_all_has_run()

    def note_pauses(self):
        rows = self.cluster.rows()
        new, self.rows_read = rows[self.rows_read :], len(rows)
        self.model.stopped |= {self.place(row) for row in new if name_of(row.job_key) in self.paused}
        self.model.stopped |= {
            ("hook", night_of(row.slot_ms)) for row in new if "hook" in self.paused
        }  # it has no slots

    def place(self, row):
        return name_of(row.job_key), night_of(row.slot_ms)

    # Actions of users, and faults of the cluster.

    def pause_or_resume(self, _):
        name = self.dice.choice(sorted(self.paused or self.model.jobs))
        self.cluster.must((ResumeJob if self.paused else PauseJob)(f"default/{name}"))
        self.paused ^= {name}

    def cancel(self, _):
        if live := list(self.cluster.state.runs.values()):
            run = self.dice.choice(live)
            if run.flow in self.cluster.state.flows and self.dice.random() < 0.5:
                self.model.stopped.add(self.place(self.cluster.state.flows[run.flow]))
                self.cluster.must(CancelFlow(run.flow))
            else:
                self.model.stopped.add(self.place(run))
                self.cluster.must(CancelRun(run.id))

    def retry(self, _):
        if rows := [row for row in self.cluster.rows() if row.outcome in ("failed", "missed")]:
            row = self.dice.choice(rows)
            self.cluster.do(self.dice.choice((RetryFlow(row.flow), RunJob(row.job_key, again=row.run_id))))

    def backfill(self, night):
        names = [name for name, each in self.model.jobs.items() if isinstance(each.trigger, CronTrigger)]
        first, force = self.dice.randint(0, night), self.dice.random() < 0.3
        for name in self.dice.sample(names, self.dice.randint(1, len(names))) if first < night else ():
            from_ms, to_ms = MONDAY + first * DAY - 3 * HOUR, MONDAY + (night - 1) * DAY + 3 * HOUR
            self.cluster.backfill(name, from_ms, to_ms, force=force, at_once=self.dice.randint(1, 3))
            self.model.repeated |= {(name, each) for each in range(first, night) if force}
            if self.dice.random() < 0.5:
                self.cluster.settle()

    def edit_schedule(self, _):
        name = self.dice.choice([name for name in self.model.jobs if name.startswith("daily")])
        self.put(replace(self.model.jobs[name], trigger=self.dice.choice(DAILY)))

    def edit_after(self, night):
        names = list(self.model.jobs)
        name = self.dice.choice([name for name in names if name.startswith("s")])
        self.put(
            replace(
                self.model.jobs[name], after=step("", self.model.some_upstream_jobs(names[: names.index(name)])).after
            )
        )
        self.model.edited[name] = night

    def put(self, changed):
        self.model.jobs[changed.name] = changed
        self.cluster.must(PutJob(changed))

    def lose_leader(self, _):
        self.cluster.settle()
        self.cluster.now_ms += self.dice.choice((0, 2 * HOUR))
        self.cluster.planner = Planner(self.cluster.state, leading_since_ms=self.cluster.now_ms)

    def follow_report(self, _):
        if lines := [line for line in self.cluster.report()["troubles"] if line["command"]]:
            self.cluster.type(self.dice.choice(lines)["command"])

    def repair_all(self):
        """End all trouble, and type the commands of the report until none is left that has not been typed."""
        cluster, typed = self.cluster, Counter()
        while self.paused:
            self.pause_or_resume(0)
        for each in list(self.model.jobs.values()):
            if each.overlap is Overlap.REPLACE:  # such a job refuses a backfill
                self.put(replace(each, overlap=Overlap.FORBID))
        cluster.outcome = lambda run: AttemptState.SUCCEEDED
        cluster.run_until(cluster.now_ms + 15 * MINUTE)
        self.check_report()
        while commands := [line["command"] for line in cluster.report()["troubles"] if typed[line["command"]] < 2]:
            assert typed.total() < 200, f"the commands of the report lead nowhere\n{self.story()}"
            typed[commands[0]] += 1
            cluster.type(commands[0])
        self.check_report()

    # The checks.

    def succeeded(self):
        return Counter(self.place(row) for row in self.cluster.rows() if row.outcome == "succeeded")

    def due(self):
        """Return (job, night) for each run that a night without failures would have."""
        rows = [row for row in self.cluster.rows() if not self.model.after(name_of(row.job_key))]
        slots = {self.place(row) for row in rows if self.place(row) != ("holidays", 2) and not row.manual}
        places = [(name, night) for name in self.model.jobs for night in range(NIGHTS) if self.model.is_needed(name)]
        return [place for place in places if self.model.is_due(*place, slots) and place[0] != "often"]

    def check_report(self):
        if self.cluster.state.runs or self.cluster.report()["wrong"]:
            return
        succeeded, model = self.succeeded(), self.model
        used = {upstream for name in model.jobs for upstream in model.after(name)}
        for name, night in self.due():
            if (model.after(name) or name in used) and not model.touches(model.stopped, name, night):
                assert succeeded[name, night], f"the report is fine, but {name} lacks night {night}\n{self.story()}"

    def check_nights_do_not_mix(self):
        for name, slot_ms, results in self.cluster.seen:
            nights = {night_of(slot_ms), *map(night_of, results.values())}
            assert len(nights) == 1 or self.model.touches(self.edits(), name, 0), (
                f"{name} saw two nights at {slot_ms - MONDAY}: {results}\n{self.story()}"
            )
            if self.model.jobs[name].require is Require.ALL_SUCCEEDED and not self.model.touches(self.edits(), name, 0):
                lacking = set(filter(self.always_runs, self.model.after(name))) - results.keys()
                assert not lacking, f"{name} ran in night {nights} without {lacking}\n{self.story()}"

    def edits(self):
        return {(name, 0) for name in self.model.edited}

    def always_runs(self, name):
        return all(self.model.jobs[each].require is not Require.ANY_FAILED for each in self.model.before(name))

    def check_all_has_run(self):
        succeeded, model, rows = self.succeeded(), self.model, self.cluster.rows()
        used = {upstream for name in model.jobs for upstream in model.after(name)}
        slots = Counter(place for place, _ in {(self.place(row), row.slot_ms) for row in rows})
        # No command repairs a night without its webhook, and the report names only the newest night of a job.
        lacks_hook = not all(slots["hook", night] for night in range(NIGHTS))
        twice = {place for place, count in slots.items() if count > 1 and place[0] != "often"} | model.repeated
        for name, night in self.due():
            if (not model.after(name) and name not in used) or ("hook" in model.before(name) and lacks_hook):
                continue
            assert succeeded[name, night], f"{name} never ran in night {night}\n{self.story()}"
            is_once = all(model.jobs[each].require is not Require.ANY_FAILED for each in model.before(name))
            if is_once and not model.touches(twice, name, night):
                assert succeeded[name, night] == 1, f"{name} ran twice in night {night}\n{self.story()}"

    def story(self):
        jobs = [
            f"{name}: {getattr(each.trigger, 'expression', '')} {self.model.after(name)} {each.require} {each.overlap}"
            for name, each in self.model.jobs.items()
        ]
        rows = [
            f"{(row.ended_ms - MONDAY) / HOUR:.2f}h {self.place(row)} slot {(row.slot_ms - MONDAY) / HOUR:.2f}h "
            f"{row.run_id} in {row.flow} {row.outcome} {words(row.reason)}"
            for row in self.cluster.rows()
        ]
        return "\n".join([*jobs, *rows, *map(str, self.cluster.report()["troubles"])])


ACTS = (
    Week.pause_or_resume,
    Week.pause_or_resume,
    Week.cancel,
    Week.cancel,
    Week.retry,
    Week.retry,
    Week.backfill,
    Week.edit_schedule,
    Week.edit_after,
    Week.lose_leader,
    Week.follow_report,
    Week.follow_report,
)


def run_week(seed, folder):
    (folder / str(seed)).mkdir()
    week = Week(seed, folder / str(seed))
    with closing(week.cluster):
        week.run()


@pytest.mark.parametrize(
    "seed", [*range(4), *[pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(4, 400)]]
)
def test_nights_do_not_mix_all_that_can_run_does_and_the_report_is_honest(seed, tmp_path):
    run_week(seed, tmp_path)


def run_fixed_week(folder):
    """One of two jobs before a join fails in the second night. The report is followed, and the run is retried again."""
    folder.mkdir()
    jobs = scheduled("early", "30 1 * * *"), scheduled("late", "0 2 * * *"), step("join", "early late")
    week = Week(0, folder, jobs)
    with closing(cluster := week.cluster):
        cluster.outcome = lambda run: AttemptState("failed" if week.place(run) == ("early", 1) else "succeeded")
        cluster.run_until(MONDAY + 2 * DAY + 12 * HOUR)
        assert overlooked(cluster.state, cluster.now_ms) == []
        week.check_nights_do_not_mix()
        week.repair_all()
        week.check_nights_do_not_mix()
        week.check_all_has_run()
        (failed,) = (row for row in cluster.rows() if row.outcome == "failed")
        cluster.do(RunJob(failed.job_key, again=failed.run_id))
        cluster.backfill("early", MONDAY, cluster.now_ms)
        cluster.settle()
        week.check_all_has_run()
        # A run of the fourth night lasts through the fifth. Nothing fails, so only skipped runs are left to report.
        cluster.outcome = lambda run: None if week.place(run) == ("early", 3) else AttemptState.SUCCEEDED
        cluster.run_until(cluster.now_ms + 2 * DAY)
        cluster.outcome = lambda _: AttemptState.SUCCEEDED
        cluster.run_until(cluster.now_ms + HOUR)
        week.check_report()


def day_before(partner_slot):
    return lambda *given: partner_slot(*given) - DAY


#: Rule -> (module, name, a function that returns the broken replacement, the complaint of the model).
BROKEN = {
    "the partner is of the same night": (join_planner, "partner_slot", day_before, "saw two nights|lacks night"),
    "a retry completes its night": (
        joins,
        "_update_join_slot",
        lambda update: lambda state, job, night, *rest: None if night.ends else update(state, job, night, *rest),
        "never ran|ran in night .* without",
    ),
    "the leader wakes up for a join": (
        join_planner.JoinPlanner,
        "examine",
        lambda _: lambda *_: None,
        "would make progress|lacks night",
    ),
    "a join runs once in a night": (
        joins,
        "_start",
        lambda start: (
            lambda state, job, slot_ms, _, events, __: [start(state, job, slot_ms, 1, events, None) for _ in range(2)]
        ),
        "ran twice",
    ),
    "a repair repeats no success": (runs, "success_of", lambda _: lambda *_: "", "ran twice"),
    "the report lists skipped steps": (
        slot_outcomes,
        "cause_of",
        lambda _: lambda _: Cause.NOT_DUE,
        "lacks night|never ran",
    ),
    "only a user stops a night": (slot_outcomes, "cause_of", lambda _: lambda _: Cause.STOPPED, "lacks night"),
}


@pytest.mark.parametrize("rule", BROKEN)
def test_the_model_notices_a_broken_rule(rule, tmp_path, monkeypatch):
    where, name, broken, complaint = BROKEN[rule]
    monkeypatch.setattr(downstream_jobs, "note_end", lambda *_: None)  # an open problem would hide a silent report
    run_fixed_week(tmp_path / "whole")
    monkeypatch.setattr(where, name, broken(getattr(where, name)))
    with pytest.raises(AssertionError, match=complaint):
        run_fixed_week(tmp_path / "broken")
