"""Draws the weeks of two teams with Git, from a seed. `Story.play` raises `Broken` if the model objects."""

from __future__ import annotations

import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby
from random import Random

from peercron.formats.jobspec.jobs_toml import to_toml
from tests.repairs.cluster import Cluster, cluster_from
from tests.repairs.manual_slots import DAY, HOUR, MINUTE, text
from tests.repairs.repositories.commits import GROUPS, NAMES, Author, Commit, definition, without
from tests.repairs.repositories.model import Job, Model
from tests.repairs.repositories.notes import (
    Note,
    answered_notes,
    check_handovers,
    check_rule,
    printed_notes,
    staying_jobs,
)

TODAY = "2027-04-28"
#: Action -> its weight.
ACTIONS = {
    "wait": 12,
    "lose_leader": 1,
    "commit_edit": 5,
    "commit_job": 3,
    "commit_pause": 3,
    "commit_calendar": 3,
    "commit_rename": 4,
    "commit_copy": 3,
    "commit_owner": 2,
    "edit_export": 2,
    "follow_advice": 3,
    "revert": 4,
    "apply_some_files": 3,
    "apply_again": 3,
    "hot_fix": 2,
    "pause_or_resume": 3,
    "backfill": 5,
    "retry": 2,
    "run_by_hand": 2,
    "put_item": 2,
    "follow_report": 7,
}
ACTIONS_PER_STORY = 46
#: An item is a dead letter after so many deliveries.
DELIVERIES_MAX = 5
REPAIRS_MAX = 40


def play(seed: int) -> Counter[str]:
    """Play the story of a seed, and return how often each situation has occurred."""
    with story_of(seed, f"seed {seed}") as story:
        story.play()
    return +story.model.seen


@contextmanager
def story_of(seed: int, title: str) -> Iterator[Story]:
    with cluster_from(TODAY, Model, title) as cluster:
        yield Story(cluster, Random(seed))


class Story:
    def __init__(self, cluster: Cluster, random: Random) -> None:
        self.cluster, self.model, self.random, self.author = cluster, cluster.model, random, Author(random)
        #: Repository -> its commits, oldest first.
        self.commits: dict[str, list[Commit]] = {owner: [] for owner in NAMES}
        #: Repository -> the notes of its last `apply`.
        self.notes: dict[str, list[Note]] = {owner: [] for owner in NAMES}
        self.items: list[str] = []
        drawn = {name for group in random.sample(GROUPS, 2) for name in group}
        self.names = {owner: [name for name in names if name in drawn] for owner, names in NAMES.items()}

    def play(self) -> None:
        random, share = self.random, self.random.choice([0.1, 0.3, 0.6])
        self.cluster.fate = lambda spec: (random.choice([0, 0, MINUTE, 3 * HOUR, 11 * HOUR]), random.random() < share)
        for owner, names in self.names.items():
            jobs = {name: self.author.job(name) for name in names if name not in self.model.jobs and self.chance(0.8)}
            closed, is_unowned = self.days() if owner == "shop" else (), owner == "shop" and self.chance(0.25)
            self.push(Commit("" if is_unowned else owner, jobs, closed).only(jobs))
        for action in random.choices([*ACTIONS], [*ACTIONS.values()], k=ACTIONS_PER_STORY):
            getattr(self, action)()
            self.cluster.settle()
        self.repair_everything()

    def send(self, method: str, path: str, body=None, *, may_be_refused: bool = False):
        """Send a request, and return the answer, or None if it was refused."""
        self.model.note(f"{method} {path} {body or ''}")
        status, answer = self.cluster.request(method, path, body)
        if status >= 300:
            assert may_be_refused, answer
            self.model.note(f"    refused: {answer}")
        return answer if status < 300 else None

    def did(self, what: str) -> None:
        self.model.seen[what] += 1

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def days(self) -> tuple[str, ...]:
        return tuple(sorted({text(self.model.now + self.random.randint(-4, 1) * DAY)[:10] for _ in range(2)}))

    def head(self) -> Commit:
        return self.commits[self.random.choice([owner for owner, names in self.names.items() for _ in names])][-1]

    def some(self, choices):
        """Return a list with one of the choices, or an empty one if there is none."""
        choices = [*choices]
        return self.random.sample(choices, min(1, len(choices)))

    # Applying a commit.

    def push(self, commit: Commit) -> None:
        """Commit and apply. If that is refused, the team may insist, or drop the commit."""
        prune = self.chance(0.8)
        if self.apply(commit, prune=prune) or (self.chance(0.5) and self.apply(commit, prune=prune, take_over=True)):
            self.commits[commit.repository].append(commit)

    def enter(self, *args: str, stdin: str = ""):
        result = self.cluster.enter(*args, stdin=stdin)
        self.model.note(f"$ peercron {' '.join(args)} {tomllib.loads(stdin) or ''}\n{result.output}")
        return result

    def apply(self, commit: Commit, *, prune: bool = True, take_over: bool = False, file: str = "") -> bool:
        """Plan and apply a commit, whose text may be `file`. Returns False if it is refused, as the rules allow."""
        model, file, prune = self.model, file or to_toml(commit.document()), prune and bool(commit.owner)
        document, options = tomllib.loads(file), ["-f", "-", *["--prune"] * prune, *["--take-over"] * take_over]
        query = f"?prune={int(prune)}" + "&take_over=1" * take_over
        status, plan = self.cluster.request("POST", f"plan{query}", document)
        if left := model.left_running(commit, prune=prune, take_over=take_over):
            model.check(status >= 300, "no job stays without --keep", [job.name for job in left])
            self.did("a job of the owner needs --keep" if commit.owner else "a twin needs --keep")
            prune, options = False, ["-f", "-", "--keep", *["--take-over"] * take_over]
            status, plan = self.cluster.request("POST", "plan?keep=1" + "&take_over=1" * take_over, document)
        names = model.overwritten(commit)
        if status >= 300:
            is_bad = self.is_bad_rename(commit) or (prune and self.prunes_upstream(commit))
            model.check((names and not take_over) or is_bad, "a good commit is applied", plan)
            model.check(self.enter("apply", *options, stdin=file).exit_code, "plan and apply agree", plan)
            self.did("a rename is refused" if not names else f"a foreign {_kind(names[0])} is refused")
        else:
            model.check(take_over or not names, "no owner overwrites another in silence", names)
            absent, staying = commit.jobs.keys() - model.jobs.keys(), staying_jobs(answered_notes(plan))
            check_handovers(model, commit, staying, take_over=take_over)
            changes = {each["job"].partition("/")[2]: each for each in plan["changes"]}
            self.check_plan(commit, changes, staying, prune=prune)
            planned = self.cluster.enter("plan", *options, stdin=file) if self.chance(0.2) else None
            model.apply(commit, prune=prune, take_over=take_over, staying=staying)
            applied = self.enter("apply", *options, stdin=file)
            model.check(applied.exit_code == 0, "plan and apply agree", applied.output)
            notes = self.notes[commit.repository] = printed_notes(applied.output)
            check_rule(model, commit, notes)
            for others in (answered_notes(plan), printed_notes((planned or applied).output)):
                model.check(others == notes, "plan, apply and the API give the same notes", others)
            model.seen["apply without prune"] += not prune
            model.seen["take over"] += bool(names)
            for name in sorted(absent):
                self.check_past(model.jobs[name])
        model.check_export(self.cluster.ok("GET", "export"))
        return status < 300

    def is_bad_rename(self, commit: Commit) -> bool:
        """Return True in the cases of docs/reference/file-rules.md in which a rename, or its revert, is refused."""
        busy, jobs = [run.job for run in self.model.live.values()], self.model.jobs
        for job in [job for job in jobs.values() if job.owner == commit.owner and job.name not in commit.jobs]:
            former = [
                commit.jobs[then["name"]] for then in job.revisions if then["name"] in commit.jobs.keys() - jobs.keys()
            ]
            is_doubled = any(table["command"] == job.table["command"] for table in former)
            if is_doubled and job not in self.model.moves(commit).values():
                return True
        for name, table in commit.jobs.items():
            is_new = name not in (*jobs, *self.model.moves(commit)) and not self.model.can_return(commit.owner, name)
            if (
                is_new
                and (old := table.get("moved_from"))
                and (old in jobs or self.model.can_return(commit.owner, old))
            ):
                return True
        return any(job in busy or name in self.model.jobs for name, job in self.model.moves(commit).items())

    def prunes_upstream(self, commit: Commit) -> bool:
        """Return whether a job of another owner follows one that --prune deletes."""
        pruned, jobs = {job.name for job in self.model.pruned(commit)}, self.model.jobs
        others = [jobs[name] for name in jobs.keys() - pruned]
        return any(not pruned.isdisjoint(job.table.get("after", ())) for job in others)

    def check_plan(self, commit: Commit, changes: dict[str, dict], staying: set[str], *, prune: bool) -> None:
        model = self.model
        for job in model.pruned(commit) if prune else ():
            live, named = {run.id for run in model.live.values() if run.job is job}, changes[job.name].get("live_runs")
            model.check(set(named or ()) == live, "plan names the runs that it would cancel", (job.name, named))
            self.did("prune a live run" if live else "prune")
        for name in sorted(commit.jobs.keys() & model.jobs.keys()):
            job, table, change = model.jobs[name], commit.jobs[name], changes[name]
            is_same = (job.owner, job.table, job.pause) == (commit.owner, definition(table), job.pause_after(table))
            is_same = is_same or name in staying
            model.check(is_same == (change["action"] == "unchanged"), "plan shows each change", change)
            if job.pause == "hand" and not table.get("paused"):
                model.check("pause" in str(change.get("notes")), "plan notes a pause by hand", change)

    def check_past(self, job: Job) -> None:
        """Check that a job has its own ledger and revisions, and not those of another job of its name."""
        ledger = self.cluster.ok("GET", f"jobs/{job.name}/ledger?limit=1000")["ledger"]
        successes = [entry["slot"] for entry in ledger if entry["outcome"] == "succeeded"]
        wanted = [run.slot for run in self.model.ended if run.job is job and run.outcome == "succeeded"]
        self.model.check(sorted(successes) == sorted(wanted), "a job returns with its past", f"{job.name}: {ledger}")
        rows = self.cluster.ok("GET", f"jobs/{job.name}/revisions")["revisions"]
        paths = [f"jobs/{job.name}/revisions/{number}" for number in sorted(row["number"] for row in rows)]
        tasks = _tasks(self.cluster.ok("GET", path)["definition"] for path in paths)
        self.model.check(tasks == _tasks(job.revisions), "a job returns with its past", f"{job.name}: {tasks}")

    # The work of the teams.

    def commit_edit(self) -> None:
        commit = self.head()
        for table in [table for table in commit.jobs.values() if self.chance(0.5)]:
            commit = commit.with_job(self.author.edited(table))
        self.push(commit)

    def commit_job(self) -> None:
        """Add a job, or remove one with the steps after it."""
        commit = self.head()
        missing = [name for name in self.names[commit.repository] if name not in commit.jobs]
        missing = [name for name in missing if name != "tidy" or "sweep" not in commit.jobs]
        if missing and self.chance(0.7):
            commit = commit.with_job(self.author.job(self.random.choice(missing)))
            self.push(commit.only(commit.jobs))
        else:
            self.push(commit.only(commit.jobs.keys() - set(self.some(commit.jobs))))

    def commit_pause(self) -> None:
        commit = self.head()
        for table in [table for table in commit.jobs.values() if self.chance(0.4)]:
            key = self.random.choice([{}, {"paused": True}, {"paused": False}])
            commit = commit.with_job(without(table, "paused") | key)
        self.push(commit)

    def commit_calendar(self) -> None:
        if any("calendar" in job.table for job in self.model.jobs.values()):
            self.push(self.commits["shop" if self.chance(0.85) else "crm"][-1]._replace(closed=self.days()))

    def commit_rename(self) -> None:
        commit = self.commits["shop"][-1]
        if "tidy" in commit.jobs:
            table = commit.jobs["tidy"] | {"name": "sweep", "moved_from": "tidy"}
            is_forgotten = self.chance(0.4)
            table = without(table, "moved_from") if is_forgotten else table
            self.push(commit.only(commit.jobs.keys() - {"tidy"}).with_job(table))
        elif "sweep" in commit.jobs:  # the name is free now
            self.push(self.commits["crm"][-1].with_job(self.author.job("tidy")))

    def commit_copy(self) -> None:
        """Hand a job to the other team. The first one may remove it only later."""
        source, target = (self.commits[owner][-1] for owner in self.random.sample([*NAMES], 2))
        if "backup" in source.jobs:
            self.push(target.with_job(source.jobs["backup"]))
            if self.chance(0.6):
                self.push(source)
                if self.chance(0.2):
                    self.follow_advice(source.repository)
            if self.chance(0.7):
                self.push(source.only(source.jobs.keys() - {"backup"}))

    def commit_owner(self) -> None:
        """Rename the owner. The same commit may remove a job, and the next one may revert it."""
        before = self.head()
        commit = before._replace(owner=self.author.word(before.repository))
        if self.chance(0.5):
            commit = commit.only(commit.jobs.keys() - set(self.some(commit.jobs)))
        if self.is_recognizable(commit):
            self.push(commit)
            if self.chance(0.4) and self.is_recognizable(before):
                self.push(before)

    def is_recognizable(self, commit: Commit) -> bool:
        """Return False for files with another owner and none of their jobs. To a cluster, they are other files."""
        owner = self.commits[commit.repository][-1].owner
        return commit.owner == owner or any(
            job.owner == owner for job in self.model.jobs.values() if job.name in commit.jobs
        )

    def edit_export(self, owner: str = "") -> None:
        """Export the jobs of an owner, close another day, and apply that."""
        owner, model = owner or self.head().owner, self.model
        jobs = {job.name: job.table | {"paused": bool(job.pause)} for job in model.jobs.values() if job.owner == owner}
        if owner and any("calendar" in table for table in jobs.values()):
            exported, day = self.enter("job", "export", "--owner", owner).stdout, self.days()[0]
            closed = tuple(sorted({*model.closed, day}))
            file = re.sub(r"(?m)^days = .*", f"days = {[*closed]}", exported)
            self.apply(Commit(owner, jobs, closed, model.owner_of_closed != owner), prune=self.chance(0.5), file=file)
            model.seen["an exported calendar is edited"] += model.owner_of_closed == owner

    def follow_advice(self, repository: str = "") -> None:
        """Do what a note of a repository's last `apply` has advised, however long ago that was."""
        commit = self.commits[repository][-1] if repository else self.head()
        for note in self.some(self.notes[commit.repository]):
            self.notes[commit.repository] = []
            if "take it back with --take-over" in note.text and self.apply(commit, take_over=True):
                self.did("advice: take over")

    def revert(self) -> None:
        for commit in self.some(filter(self.is_recognizable, self.commits[self.head().repository][-3:-1])):
            self.push(commit)
            self.did("revert")

    def apply_some_files(self) -> None:
        """With --prune, this is the mistake that deletes the jobs of the other files."""
        commit = self.head()
        self.apply(commit.only(name for name in commit.jobs if self.chance(0.6)), prune=self.chance(0.7))
        self.did("apply some files")

    def apply_again(self) -> None:
        self.apply(self.head())

    # The work of the operators.

    def wait(self) -> None:
        self.cluster.wait(self.random.choice([10 * MINUTE, 2 * HOUR, 7 * HOUR, 13 * HOUR, DAY]))

    def lose_leader(self) -> None:
        self.model.note("the leader is lost")
        self.cluster.lose_leader(self.random.choice([0, 5 * HOUR, DAY]))

    def hot_fix(self) -> None:
        for job in self.some(self.model.jobs.values()):
            job.revise(self.author.edited(job.table))
            self.send("PUT", f"jobs/{job.name}", job.table)
            self.model.check_export(self.cluster.ok("GET", "export"))
            self.did("hot fix")

    def pause_or_resume(self) -> None:
        paused = [job for job in self.model.jobs.values() if job.pause]
        for job in self.some(paused if self.chance(0.4) else self.model.jobs.values()):
            self.set_pause(job, "hand" if not job.pause or self.chance(0.3) else "")

    def set_pause(self, job: Job, pause: str) -> None:
        job.pause = pause
        self.send("POST", f"jobs/{job.name}:{'pause' if pause else 'resume'}", {})

    def scheduled_jobs(self) -> list[Job]:
        return [job for job in self.model.jobs.values() if "schedule" in job.table]

    def backfill(self) -> None:
        firsts = [job for job in self.model.jobs.values() if "schedule" in job.table or job.name == "invoice"]
        for job in self.some(job for job in firsts if "calendar" in job.table or self.chance(0.5)):
            self.send_backfill(job.name, text(self.model.now - self.random.randint(2, 4) * DAY), text(self.model.now))

    def send_backfill(self, name: str, first: str, last: str) -> None:
        self.model.is_backfill = True
        self.send("POST", f"jobs/{name}:backfill", {"from": first, "to": last}, may_be_refused=True)
        self.model.is_backfill = False

    def retry(self) -> None:
        failed = [run for run in self.model.ended if run.outcome == "failed"]
        for run in self.some(failed[-6:] + [run for run in failed if run.slot in run.job.typed]):
            self.send("POST", f"runs/{run.id}:retry", {}, may_be_refused=True)

    def run_by_hand(self) -> None:
        """Type a new value, the present default, or nothing. Such a run has no partner in a join."""
        self.cluster.wait(1)  # the instant is the name of its slot
        for job in self.some(job for job in self.scheduled_jobs() if job.name not in ("orders", "rates")):
            typed = self.random.choice([{"db": self.author.word("typed")}, job.table.get("params", {}), {}])
            job.typed[self.model.now] = typed
            self.send("POST", f"jobs/{job.name}:run", {"params": typed}, may_be_refused=True)

    def put_item(self) -> None:
        self.items.append(self.author.word("item"))
        self.send("POST", "queues/default/mail/items", {"payload": self.items[-1]})

    def follow_report(self) -> bool:
        """Send one of the requests that `report` names. Returns False if it names none."""
        rows = self.cluster.ok("GET", f"report?since={text(self.model.start - 5 * DAY)}")["troubles"]
        kinds = ("backfill", "retry_flow", "retry_run")
        for repair in self.some(row["repair"] for row in rows if row.get("repair", {}).get("kind") in kinds):
            self.model.note(f"report: {repair['command']}")
            if repair["kind"] == "backfill":
                self.send_backfill(repair["job"].partition("/")[2], repair["first_slot"], repair["last_slot"])
            elif repair["kind"] == "retry_flow":
                self.send("POST", f"flows/{repair['flow']}:retry", {}, may_be_refused=True)
            else:
                body = {"alone": repair.get("alone", False)}
                self.send("POST", f"runs/{repair['run']}:retry", body, may_be_refused=True)
            self.did(f"follow report: {repair['kind']}")
            return True
        return False

    # The end.

    def repair_everything(self) -> None:
        """Apply each last commit, and backfill all days. Then all work is done, and nothing was done twice."""
        model, first = self.model, self.model.start - 2 * DAY
        model.note("nothing fails any more")
        self.cluster.fate = lambda spec: (0, False)
        for commits in filter(None, self.commits.values()):
            self.apply(commits[-1], take_over=True)
        for job in [job for job in model.jobs.values() if job.pause]:
            self.set_pause(job, "")
        self.cluster.wait_until_idle()
        self.cluster.wait(HOUR)  # an item may be in its pause
        self.cluster.wait_until_idle()
        last = model.now
        for job in self.scheduled_jobs():
            self.send_backfill(job.name, text(first), text(last))
        self.cluster.wait_until_idle()
        for job in [job for job in model.jobs.values() if model.first_job(job).name != "invoice"]:
            undone = [text(slot) for slot in model.slots(model.first_job(job), first, last) if slot not in job.done]
            model.check(not undone, "a backfill completes each slot", f"{job.name} {undone}")
        for left in reversed(range(REPAIRS_MAX)):
            if not self.follow_report():
                break
            model.check(left, "following report leaves nothing open", "it names repairs without end")
            self.cluster.wait_until_idle()
        if "invoice" in model.jobs:  # it begins flows of its own, so the other backfills do not reach its steps
            self.send_backfill("invoice", text(first), text(last))
            self.cluster.wait_until_idle()
        for job in [job for job in model.jobs.values() if model.first_job(job).name == "invoice"]:
            undone = [text(slot) for slot in model.slots(model.jobs["orders"], first, last) if slot not in job.done]
            model.check(not undone, "a join runs for each slot", f"{job.name} {undone}")
        for item in self.items if "mailer" in model.jobs else ():
            is_settled = any(item in run.job.done for run in model.ended) or model.deliveries[item] >= DELIVERIES_MAX
            model.check(is_settled, "no item is lost", item)


def _kind(name: str) -> str:
    return "calendar" if name == "closed" else "job"


def _tasks(tables) -> list[str]:
    """Return the tasks of a job's revisions. Neighbours with the same task count once."""
    return [task for task, _ in groupby(table["command"][-1] for table in tables)]
