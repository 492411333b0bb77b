"""Draws jobs and what people do to them, from a seed. `Story.play` raises `Broken` if the model objects."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

from tests.repairs.cluster import NODES, Cluster, cluster_from
from tests.repairs.manual_slots import ANCHOR, DAY, GRID, HOUR, MINUTE, TRIGGER_KEYS, local, text
from tests.repairs.model import Job, Model, Request

#: Some days before a month ends on or near a weekend. Europe, New York and Auckland change their clocks then.
STARTS = ("2027-03-25", "2027-04-28", "2027-07-28", "2027-10-27", "2027-11-03", "2027-12-29")
ZONES = ("UTC", "Europe/Berlin", "America/New_York", "Asia/Tokyo", "Asia/Kolkata", "Pacific/Auckland")
SCHEDULES = ("0 2 * * *", "30 2 * * *", "0 8,23 * * *", "0 9 * * 1-5", "0 9 * * 3,6", "0 9 1 * *", "0 18 L * *")
#: Action -> its weight.
ACTIONS = {
    "wait": 14,
    "lose_leader": 1,
    "edit_schedule": 2,
    "edit_move": 2,
    "edit_jitter": 1,
    "edit_task_or_hosts": 4,
    "move": 2,
    "replace_first_job": 1,
    "roll_back": 1,
    "pause_or_resume": 2,
    "replace_calendar": 4,
    "backfill": 5,
    "retry_run": 4,
    "retry_flow": 2,
    "run_by_hand": 1,
    "cancel_run": 1,
    "cancel_flow": 1,
    "cancel_backfill": 2,
    "follow_report": 3,
}
ACTIONS_PER_STORY = 40


def play(seed: int) -> Counter[str]:
    """Play the story of a seed, and return how often each situation has occurred."""
    random = Random(seed)
    with story_from(random.choice(STARTS), random, f"seed {seed}") as story:
        story.play()
    return +story.model.seen


@contextmanager
def story_from(day: str, random: Random, title: str) -> Iterator[Story]:
    with cluster_from(day, Model, title) as cluster:
        yield Story(cluster, random)


class Story:
    def __init__(self, cluster: Cluster, random: Random) -> None:
        self.cluster, self.model, self.random = cluster, cluster.model, random
        self.backfills: dict[str, Request] = {}
        self._names = iter(range(1, 1_000))

    def play(self) -> None:
        random, share = self.random, self.random.choice([0.2, 0.4, 0.7])
        self.cluster.fate = lambda spec: (random.choice([0, 0, MINUTE, 3 * HOUR, 11 * HOUR]), random.random() < share)
        for name in ("closed", "open"):
            self.replace_calendar(name)
        self.add_jobs()
        for action in random.choices([*ACTIONS], [*ACTIONS.values()], k=ACTIONS_PER_STORY):
            getattr(self, action)()
            self.cluster.settle()
        self.repair_everything()

    def send(self, request: Request, method: str, path: str, body=None, *, may_be_refused: bool = False):
        """Send a request, and return the answer, or None if it was refused."""
        self.model.note(f"{method} {path} {body or ''}")
        with self.asking(request):
            status, answer = self.cluster.request(method, path, body)
        if status >= 300:
            assert may_be_refused, answer
            self.model.note(f"    refused: {answer}")
        return answer if status < 300 else None

    @contextmanager
    def asking(self, request: Request) -> Iterator[None]:
        self.model.request = request
        yield
        self.model.request = None

    def did(self, what: str) -> None:
        self.model.seen[what] += 1

    # Jobs and calendars.

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def day(self, first: int, last: int) -> str:
        return local(self.model.now + self.random.randint(first, last) * DAY, "UTC").date().isoformat()

    def trigger(self) -> dict:
        if self.chance(0.07):
            return {"at": text((self.model.now // GRID + self.random.randint(2, 200)) * GRID)}
        dates = {"not_before": self.day(-2, 1)} if self.chance(0.1) else {}
        dates |= {"not_after": self.day(3, 6)} if self.chance(0.1) else {}
        if self.chance(0.2):
            return self.random.choice([{"every": "12h"}, {"every": "22h30m", "anchor": ANCHOR}]) | dates
        return {"schedule": self.random.choice(SCHEDULES)} | dates

    def calendar(self) -> dict:
        days = self.random.choice([{"exclude": ["closed"]}, {"exclude": ["closed"]}, {"include": ["open"]}])
        return days | self.random.choice([{}, {"move": "next"}, {"move": "previous"}])

    def task(self) -> list[str]:
        return ["echo", f"task-{next(self._names)}"]

    def hosts(self) -> list[str]:
        return sorted(self.random.sample(NODES, self.random.choice([1, 1, 2])))

    def table(self, name: str, *after: str) -> dict:
        random = self.random
        table = {"name": name, "owner": "ops", "command": self.task(), "nodes": self.hosts()}
        table["overlap"] = random.choice(["forbid", "forbid", "forbid", "queue_one", "queue_all", "allow", "replace"])
        if self.chance(0.4):
            table["retry"] = {"max": random.randint(1, 2), "base": random.choice(["1h", "9h"]), "backoff": "fixed"}
        if self.chance(0.2) and table["overlap"] != "allow":
            table |= {"mode": "parallel", "shards": 2}
        if after:
            return table | {"after": [*after]}
        table |= self.trigger() | {"timezone": random.choice(ZONES)}
        table |= {"calendar": self.calendar()} if self.chance(0.8) else {}
        table |= {"jitter": "20m"} if self.chance(0.25) else {}
        return table | ({"misfire": {"policy": "all", "window": "2d"}} if self.chance(0.15) else {})

    def add_jobs(self) -> None:
        tables = [("pay", self.table("pay"))]
        if self.chance(0.6):
            flow = {"flow": {"overlap": self.random.choice(["forbid", "queue_all"])}} if self.chance(0.3) else {}
            steps = [self.table("extract") | flow, self.table("clean", "extract")]
            if self.chance(0.3):
                steps += [self.table("rates", "extract"), self.table("load", "clean", "rates")]
            elif self.chance(0.6):
                steps += [self.table("load", "clean")]
            tables = [*tables[: self.random.randint(0, 1)], *(("etl", table) for table in steps)]
        self.send(Request("edit"), "POST", "apply", {"owner": "ops", "jobs": [table for _, table in tables]})
        for family, table in tables:
            self.adopt(family, table)
        self.link_steps()

    def adopt(self, family: str, table: dict) -> None:
        self.model.add(self.cluster.ok("GET", f"jobs/{table['name']}")["uid"], family, table)
        for key in ("schedule", "every", "at", "not_before", "not_after", "jitter", "shards", "retry", "after"):
            self.model.seen[f"a job has {key}"] += key in table

    def link_steps(self) -> None:
        uids = {job.name: job.uid for job in self.jobs()}
        for job in self.jobs():
            job.after = tuple(uids[name] for name in job.table.get("after", ()))

    def jobs(self) -> list[Job]:
        return [job for job in self.model.jobs.values() if not job.is_deleted]

    def any_job(self) -> Job:
        """Prefer a job with a live run, because most mistakes need one."""
        busy = [run.job for run in self.model.live.values() if not run.job.is_deleted]
        return self.random.choice(busy if busy and self.chance(0.7) else self.jobs())

    def scheduled_job(self) -> Job:
        return self.random.choice([job for job in self.jobs() if not job.after])

    # What people do.

    def wait(self) -> None:
        self.cluster.wait(self.random.choice([10 * MINUTE, 2 * HOUR, 7 * HOUR, 13 * HOUR, DAY, 2 * DAY]))

    def lose_leader(self) -> None:
        self.model.note("the leader is lost")
        self.cluster.lose_leader(self.random.choice([0, 5 * HOUR, 2 * DAY]))
        self.did("lose the leader")

    def edit(self, job: Job, what: str, changes: dict, without: tuple[str, ...] = ()) -> None:
        table = {key: value for key, value in job.table.items() if key not in without} | changes
        if table != job.table:
            self.model.revise(job, table)
            self.send(Request("edit"), "PUT", f"jobs/{job.name}", table)
            self.did(f"edit {what}")

    def edit_schedule(self) -> None:
        zone = {"timezone": self.random.choice(ZONES)} if self.chance(0.2) else {}
        self.edit(self.scheduled_job(), "the schedule", self.trigger() | zone, TRIGGER_KEYS)

    def edit_move(self) -> None:
        self.edit(self.scheduled_job(), "the move", {"calendar": self.calendar()})

    def edit_jitter(self) -> None:
        job = self.scheduled_job()
        self.edit(job, "the jitter", {} if "jitter" in job.table else {"jitter": "20m"}, ("jitter",))

    def edit_task_or_hosts(self) -> None:
        task, hosts = {"command": self.task()}, {"nodes": self.hosts()}
        what, changes = self.random.choice([("the task", task), ("the hosts", hosts), ("task and hosts", task | hosts)])
        self.edit(self.any_job(), what, changes)

    def replace_calendar(self, name: str = "") -> None:
        name = name or self.random.choice(["closed", "closed", "open"])
        days = sorted({self.day(-2, 4) for _ in range(self.random.randint(1, 3))})
        if name == "open" or self.chance(0.8):
            days += (
                ["sat", "sun"] if name == "closed" else ["mon", "tue", *self.random.sample(["wed", "thu", "fri"], 2)]
            )
        self.put_calendar(name, days)

    def put_calendar(self, name: str, days: list[str]) -> None:
        self.model.calendars[name] = days
        for job in self.jobs():
            self.model.revise(job)
        self.send(Request("edit"), "PUT", f"calendars/{name}", {"days": days})
        self.model.seen["replace a calendar"] += bool(self.jobs())

    def roll_back(self) -> None:
        job = self.any_job()
        number = self.random.randint(1, len(job.revisions))
        table = job.revisions[number - 1] | {"name": job.name}
        if table != job.table and table.get("after") == job.table.get("after"):
            self.model.revise(job, table)
            self.send(Request("edit"), "POST", f"jobs/{job.name}:rollback", {"number": number})
            self.did("roll back")

    def move(self) -> None:
        job = self.random.choice([job for job in self.jobs() if not any(job.uid in each.after for each in self.jobs())])
        old, new, before = job.name, f"{job.name.partition('-')[0]}-{next(self._names)}", self.troubles()
        if self.send(Request("edit"), "POST", f"jobs/{old}:move", {"name": new}, may_be_refused=True) is None:
            assert any(run.job.family == job.family for run in self.model.live.values()), "only a live run prevents it"
            return
        self.model.revise(job, job.table | {"name": new})
        views = [
            sorted((row["what"], row["name"].replace(name, "*"), row["count"], row["wrong"]) for row in rows)
            for name, rows in ((old, before), (new, self.troubles()))
        ]
        self.model.check(views[0] == views[1], "a move changes only the name", views)
        self.did("move a job with a problem" if any("*" in row[1] for row in views[0]) else "move a job")

    def replace_first_job(self) -> None:
        """Rename the first job of the flow in the file, and apply that with --prune."""
        old = next((job for job in self.jobs() if job.family == "etl" and not job.after), None)
        if old is None or not self.chance(0.6):
            return
        first = old.table | {"name": f"extract-{next(self._names)}"}
        self.model.revise(old)
        old.is_deleted = True
        for step in self.jobs():
            if old.uid in step.after:
                self.model.revise(step, step.table | {"after": [first["name"]]})
        self.model.begin_other_slots("etl")
        tables = [first, *(job.table for job in self.jobs())]
        self.send(Request("delete"), "POST", "apply?prune=true", {"owner": "ops", "jobs": tables})
        self.adopt("etl", first)
        self.link_steps()
        is_live = any(run.job.family == "etl" for run in self.model.live.values())
        self.did("delete the first job of a live flow" if is_live else "delete a job")

    def pause_or_resume(self, job: Job | None = None) -> None:
        job = job or next((each for each in self.jobs() if each.is_paused), None) or self.any_job()
        job.is_paused = not job.is_paused
        self.send(Request("pause"), "POST", f"jobs/{job.name}:{'pause' if job.is_paused else 'resume'}", {})
        waits = any(run.is_repair and not run.has_begun for run in self.model.runs_of(job))
        self.did("resume" if not job.is_paused else "pause while a repair waits" if waits else "pause")

    def backfill(self) -> None:
        job, now = self.scheduled_job(), self.model.now
        first = max(now - self.random.randint(1, 6) * DAY, self.model.start - 4 * DAY)
        body = {"from": text(first), "to": text(now), "force": self.chance(0.15), "at_once": self.random.choice([1, 3])}
        self.send_backfill(Request("backfill", repeats=body["force"]), job.name, body)

    def send_backfill(self, request: Request, name: str, body: dict):
        answer = self.send(request, "POST", f"jobs/{name}:backfill", body, may_be_refused=True)
        if answer and answer["slots"]:
            self.backfills[answer["id"]] = request
            self.did("backfill with --force" if request.repeats else "backfill")
        return answer

    def cancel_backfill(self) -> None:
        busy = [run.request for run in self.model.live.values()]
        live = [name for name, request in self.backfills.items() if any(each is request for each in busy)]
        listed = [each["id"] for each in self.cluster.ok("GET", "backfills")["backfills"]]
        for name in live:
            is_deleted = self.model.jobs[name.partition("/")[0]].is_deleted
            self.model.check(name in listed or is_deleted, "a backfill is listed", name)
        if live := [name for name in live if name in listed]:
            name = self.random.choice(live)
            self.backfills[name].is_cancelled = True
            self.send(Request("cancel"), "POST", f"backfills/{name}:cancel")
            self.did("cancel a backfill")

    def retry_run(self) -> None:
        runs = [
            run for run in self.model.ended if (run.has_begun or run.outcome == "missed") and not run.job.is_deleted
        ]
        if runs:
            run = self.random.choice(runs[-8:])
            body = {"alone": self.chance(0.2), "failed": "shards" in run.job.table and self.chance(0.5)}
            request = Request("retry", repeats=run.outcome == "succeeded", alone=body["alone"])
            if self.send(request, "POST", f"runs/{run.id}:retry", body, may_be_refused=True):
                self.did("retry a success" if request.repeats else "retry a run")

    def flow(self, action: str) -> None:
        if flows := self.cluster.ok("GET", "flows?limit=4")["flows"]:
            path = f"flows/{self.random.choice(flows)['id']}:{action}"
            if self.send(Request(action), "POST", path, {}, may_be_refused=True):
                self.did(f"{action} a flow")

    def retry_flow(self) -> None:
        self.flow("retry")

    def cancel_flow(self) -> None:
        self.flow("cancel")

    def cancel_run(self) -> None:
        if self.model.live:
            self.send(Request("cancel"), "POST", f"runs/{self.random.choice([*self.model.live])}:cancel")
            self.did("cancel a run")

    def run_by_hand(self) -> None:
        self.cluster.wait(1)  # the instant is the name of its slot
        request = Request("run", params=(("ticket", str(next(self._names))),))
        path = f"jobs/{self.scheduled_job().name}:run"
        if self.send(request, "POST", path, {"params": dict(request.params)}, may_be_refused=True):
            self.did("run by hand")

    def troubles(self) -> list[dict]:
        return self.cluster.ok("GET", f"report?since={text(self.model.start - 5 * DAY)}")["troubles"]

    def follow_report(self) -> dict | None:
        """Send one of the requests that `report` names, and return it. None: it names none."""
        repairs = [row["repair"] for row in self.troubles() if row.get("repair", {}).get("kind", "look") != "look"]
        if not repairs:
            return None
        repair = self.random.choice(repairs)
        kind, request = repair["kind"], Request("retry", is_advised=True, alone=repair.get("alone", False))
        self.model.note(f"report: {repair['command']} {repair.get('note', '')}")
        if kind == "backfill":
            request.kind, body = kind, {"from": repair["first_slot"], "to": repair["last_slot"]}
            answer = self.send_backfill(request, repair["job"].partition("/")[2], body)
        elif kind == "retry_flow":
            answer = self.send(request, "POST", f"flows/{repair['flow']}:retry", {}, may_be_refused=True)
        else:
            body = {"alone": request.alone, "failed": kind == "retry_failed_parts"}
            answer = self.send(request, "POST", f"runs/{repair['run']}:retry", body, may_be_refused=True)
        is_paused = any(job.is_paused for job in self.jobs())
        self.model.check(answer or is_paused, "following report leaves nothing open", f"refused: {repair['command']}")
        self.did(f"follow report: {kind}")
        return repair

    # The end.

    def repair_everything(self) -> None:
        model, cluster = self.model, self.cluster
        model.note("nothing fails any more")
        cluster.fate = lambda spec: (0, False)
        for job in self.jobs():
            if job.is_paused:
                self.pause_or_resume(job)
        cluster.wait(model.last_due_instant() - model.now)
        cluster.wait_until_idle()
        for job in self.jobs():
            entries = cluster.ok("GET", f"jobs/{job.name}/ledger?limit=1000")["ledger"]
            model.check_entries(job, [entry["slot"] for entry in entries])
        followed = Counter()
        while (repair := self.follow_report()) is not None:
            followed[repair["command"]] += 1
            is_endless = followed[repair["command"]] > 2 or followed.total() > 100
            model.check(not is_endless, "following report leaves nothing open", f"again and again: {repair['command']}")
            cluster.wait_until_idle()
        # Only time ends `flapping`, which leaves no work undone.
        wrong = [row for row in self.troubles() if row["wrong"] and row["what"] != "flapping"]
        excused = [f"default/{job.name}" for job in self.jobs() if job.family in model.beyond_repair()]
        wrong = [row for row in wrong if row["name"] not in excused]
        model.check(not wrong, "following report leaves nothing open", f"still wrong: {wrong}")
        model.check(not model.undone(), "following report leaves nothing open", f"undone: {model.undone()}")
