"""The thread that speaks to the cluster for one scheduler, so that no claim blocks the scheduler or an event loop."""

from __future__ import annotations

import logging
import os
import socket
import threading
from collections import deque
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, TypeVar

from peercron.clock import Clock
from peercron.contrib.apscheduler.cluster import Body, Cluster
from peercron.contrib.apscheduler.identity import function_text, schedule_text
from peercron.contrib.apscheduler.slots import Slot, next_slot, to_ms
from peercron.contrib.apscheduler.standby import Standby
from peercron.core.model.application_jobs import SCRIPT
from peercron.errors import ConfigError, PeercronError, Refused
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.application_jobs import Claimed

#: The runs of a process are lost if it has not renewed its session for TTL_S.
TTL_S, RENEW_S = 15.0, 3.0
#: Changes that other processes have made arrive after at most this time.
REFRESH_S: Final = 1.0
#: While requests wait, the results of the answered ones are read at this interval. Only then can their jobs go on.
SETTLE_S: Final = 0.2
RETRY_S: Final = 0.3
#: A lack of contact is logged after the first of these times, and then at the interval of the second.
WARN_AFTER_S, WARN_EVERY_S = 10.0, 60.0
#: An executor that has been idle for this long has dropped the run without an event.
DROPPED_S: Final = 3.0
#: A closed scheduler tries this long to send its last reports.
CLOSE_S: Final = 5.0
#: So many claims, or outcomes, are sent at once. The node writes those that arrive together as one entry of its log.
REQUESTS_MAX: Final = 32
#: Codes of refusals that concern one job. After other errors, the same request is sent again.
_OF_JOB: Final = frozenset({"invalid", "not_found", "conflict", "limit", "too_large", "internal"})

T = TypeVar("T")
log = logging.getLogger("peercron.apscheduler")


@dataclass(slots=True)
class Claim:
    """A due job. `now`: the time of the scheduler at the monotonic time `asked_s`."""

    name: str
    job: Any
    version: str
    due: datetime
    now: datetime
    asked_s: float
    #: The progress of the search for the slot; see `next_slot`.
    passed: deque[datetime]
    #: The function and the kind of schedule.
    group: tuple[str, str]
    #: True: the trigger has raised an exception.
    has_failed: bool = False
    #: The slot of the last try. None: no try has begun.
    slot: Slot | None = None
    #: The answer. None: the cluster does not have the job, or the trigger has failed.
    answer: Claimed | None = None


@dataclass(slots=True)
class Run:
    """A granted run whose outcome is not known yet."""

    claim: Claim
    scheduler: int
    #: Returns whether the executor has no instance of the job. None: the run is not submitted yet.
    is_idle: Callable[[], bool] | None = None
    idle_since_s: float | None = None


@dataclass(slots=True)
class News:
    """The answers and changes that the scheduler has not handled yet."""

    claims: list[Claim] = field(default_factory=list)
    #: Names of jobs that have changed in the cluster, or whose requests have been answered.
    changed: set[str] = field(default_factory=set)
    #: Name of a job -> why its declaration was refused.
    refused: dict[str, str] = field(default_factory=dict)


class Claimer:
    """Keeps a session, and sends declarations, claims and outcomes in the background.

    A job has at most one waiting claim and one waiting change. `wake` is called when there is news.

    Claims of jobs with the same function and schedule form a group. The groups and the changes take turns, so that a
    thousand reminders delay another job by one round of requests.
    """

    def __init__(
        self, cluster: Cluster, clock: Clock, wake: Callable[[], None], *, is_active: bool, is_script: bool = False
    ) -> None:
        self.cluster, self.clock, self._wake = cluster, clock, wake
        self._standby = Standby(cluster, clock) if is_script else None
        #: False: the scheduler has been paused since its start. It has no session, so the cluster does not count on it.
        self.is_active = is_active
        self._changed = threading.Condition()
        self._session, self._news = 0, News()
        self._claims: dict[str, Claim] = {}
        #: The groups in the order of their turns. They may still have claims that were taken back.
        self._groups: dict[tuple[str, str], deque[Claim]] = {}
        self._is_turn_of_changes = False
        #: Name -> its declaration, or None if the job is withdrawn.
        self._changes: dict[str, Body | None] = {}
        #: Names whose requests were answered after the last refresh, so their jobs in `cluster` are outdated.
        self._unsettled: set[str] = set()
        self._runs: dict[str, Run] = {}
        self._reports: deque[Body] = deque()
        self._renew_s = self._refresh_s = self._settle_s = 0.0
        #: The request that was sent last, and since when each kind of request has only failed.
        self._request: Callable[[], None] | None = None
        self._failing_since_s: dict[Callable[[], None] | None, float] = {}
        self._warn_s = 0.0
        self._takes_claims, self._is_closed, self._must_read_all = True, False, False
        cluster.listeners.append(self._note_changes)

    # Methods for the scheduler. They do not wait for the cluster.

    def change(self, name: str, body: Body | None) -> None:
        """Declare the job, or withdraw it if `body` is None."""
        with self._changed:
            if body is not None and name in self._changes:  # keep the effect of the change that is replaced
                earlier = self._changes[name] or {"timing": "move"}
                body = {"resume": earlier.get("resume", False)} | body
                body |= {"timing": "move"} if earlier["timing"] == "move" else {}
            if name in self._claims and self._claims[name].slot is None and (body is None or not body["next_ms"]):
                del self._claims[name]
            self._changes[name] = body
            self._changed.notify_all()

    def claim(self, name: str, job: Any, version: str, now: datetime) -> None:
        """Claim the job's due slot, unless that must wait for a run of this process that was granted later."""
        if self._standby is not None and self._standby.must_wait(name, job):
            return
        with self._changed:
            earlier = (run.claim for run in self._runs.values() if run.claim.name == name)
            if self._takes_claims and not any(to_ms(job.next_run_time) <= to_ms(each.now) for each in earlier):
                due = job.next_run_time
                group = function_text(job.func), schedule_text(job.trigger, exact=False)
                claim = Claim(name, job, version, due, now, self.clock.monotonic(), deque([due]), group)
                self._claims[name] = claim
                self._groups.setdefault(group, deque()).append(claim)
                self._changed.notify_all()

    def is_busy(self, name: str) -> bool:
        """Return whether this process knows less about the job than it soon will."""
        with self._changed:
            return any(name in names for names in (self._claims, self._changes, self._unsettled, self._news.changed))

    @property
    def waiting(self) -> int:
        """The number of claims and changes that are not answered yet."""
        return len(self._claims) + len(self._changes)

    def has_change(self, name: str) -> bool:
        return name in self._changes

    def take_news(self) -> News:
        with self._changed:
            news, self._news = self._news, News()
            return news

    def submitted(self, run_id: str, is_idle: Callable[[], bool]) -> None:
        if (run := self._runs.get(run_id)) is not None:
            run.is_idle = is_idle

    def finish(self, run_id: str, outcome: str, reason: str = "", output_tail: str = "") -> None:
        """Report the outcome of a run. Only the first report counts."""
        with self._changed:
            if (run := self._runs.pop(run_id, None)) is not None:
                texts = {"reason": _encodable(reason[:1_000]), "output_tail": _encodable(output_tail[-4_000:])}
                self._reports.append({"run": run_id, "scheduler": run.scheduler, "outcome": outcome, **texts})
                self._changed.notify_all()

    def find_run(self, alias: str, job_id: str, at: datetime) -> str | None:
        """Return the id of the live run for this instant of this job, or None."""
        with self._changed:
            for run_id, run in self._runs.items():
                job = run.claim.job
                if (job._jobstore_alias, job.id) == (alias, job_id) and run_id.endswith(f"/{to_ms(at)}"):
                    return run_id
        return None

    def close(self) -> None:
        """Let `serve` return once all runs are reported."""
        with self._changed:
            self._takes_claims, self._is_closed = False, True
            self._changed.notify_all()

    # Methods that wait.

    def stop_claiming(self, timeout_s: float) -> None:
        """Begin no further claim, and wait for the answers to those that are under way."""
        with self._changed:
            self._takes_claims = False
            self._claims = {name: claim for name, claim in self._claims.items() if claim.slot is not None}
            self._changed.wait_for(lambda: not self._claims, timeout_s)

    def wait_until_sent(self, names: Collection[str], timeout_s: float) -> bool:
        """Return True once the cluster has answered the changes of these jobs, or False after the timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: not any(name in self._changes for name in names), timeout_s)

    def abandon_runs(self, reason: str) -> None:
        for run_id in tuple(self._runs):
            self.finish(run_id, "lost", reason)

    def serve(self) -> None:
        """Send requests until `close`."""
        give_up_s: float | None = None
        while True:
            try:
                has_worked = self.step()
            except Exception as error:  # noqa: BLE001 - without this thread, no job would run any more
                self._note_failure(error)
                has_worked = False
                threading.Event().wait(RETRY_S)
            with self._changed:
                if self._is_closed and not any(run.is_idle for run in self._runs.values()):
                    self.abandon_runs("not started: the scheduler was shut down")
                    give_up_s = give_up_s or self.clock.monotonic() + CLOSE_S
                    if not (self._reports or self._changes) or self.clock.monotonic() > give_up_s:
                        break
                if not has_worked and not (self._reports or self._claims or self._changes or self._unsettled):
                    self._changed.wait(max(0.0, self._refresh_s - self.clock.monotonic()))
        if self._reports or self._changes:
            log.warning("the scheduler has stopped before the cluster got its last outcomes or changes of jobs")
        elif self._session:
            with suppress(PeercronError):  # the session expires by itself
                self.cluster.request(routes.CLOSE_CLIENT.of(str(self._session)))

    def step(self) -> bool:
        """Send the most urgent request. Returns False if none is due."""
        if (request := self._most_urgent()) is None:
            return False
        self._request = request
        try:
            request()
        except Refused as error:
            if error.code != "stale_token":
                raise
            self._session, self._must_read_all = 0, True
        self._failing_since_s.pop(request, None)
        return True

    def _most_urgent(self) -> Callable[[], None] | None:
        now_s = self.clock.monotonic()
        due: tuple[tuple[object, Callable[[], None]], ...] = (
            (self._session and now_s >= self._renew_s, self._renew),
            (self._reports, self._report),
            # After an outage the refresh comes first. It waits for the node, so that a claim has a current slot.
            (now_s >= (self._settle_s if self._unsettled else self._refresh_s), self._refresh),
            (not self._session and (self._claims or (self.is_active and not self._is_closed)), self._open),
            (self._changes and self._is_turn_of_changes, self._send_change),
            (self._claims, self._send_claims),
            (self._changes, self._send_change),
            (self._unsettled, self._refresh),
        )
        return next((request for is_due, request in due if is_due), None)

    def _note_failure(self, error: Exception) -> None:
        now_s = self._refresh_s = self._settle_s = self.clock.monotonic()
        if now_s >= max(self._failing_since_s.setdefault(self._request, now_s) + WARN_AFTER_S, self._warn_s):
            self._warn_s = now_s + WARN_EVERY_S
            trace = None if isinstance(error, PeercronError) else error
            log.warning("jobs wait, because the scheduler cannot use the cluster: %s", error, exc_info=trace)

    def _open(self) -> None:
        label = f"{socket.gethostname()[:100]}:{os.getpid()}{SCRIPT if self._standby else ''}"
        body = {**self.cluster.in_namespace, "label": label, "ttl": TTL_S}
        self._session = self.cluster.request(routes.OPEN_SCHEDULER, body)["scheduler"]
        self._renew_s = self.clock.monotonic() + RENEW_S

    def _renew(self) -> None:
        self.cluster.request(routes.RENEW_CLIENT.of(str(self._session)), {})
        self._renew_s = self.clock.monotonic() + RENEW_S

    def _report(self) -> None:
        """Send the oldest outcomes together. After an error, the same outcome is sent again."""
        with self._changed:
            reports = list(islice(self._reports, REQUESTS_MAX))
        try:
            _call_together(self._send_report, reports)
        finally:
            self._wake()  # the next slot of a backlog may have waited for these runs

    def _send_report(self, report: Body) -> None:
        try:
            self.cluster.request(routes.FINISH_CLAIMED_RUN, report)
        except (Refused, ConfigError) as error:
            # With `stale_token`, the run was lost, or an earlier try has ended it.
            if not _is_of_job(error) and error.code != "stale_token":
                raise
        with self._changed:
            self._reports.remove(report)

    def _send_claims(self) -> None:
        """Send the claims whose turn it is together. After an error, the same claim is tried again."""
        with self._changed:
            claims = self._next_claims()
        ready = [claim for claim in claims if self._find_slot(claim)]
        answered: set[str] = set()

        def send(claim: Claim) -> None:
            if claim.slot is not None and not claim.has_failed:
                claim.answer = self._answer(claim, claim.slot)
            answered.add(claim.name)

        try:
            _call_together(send, ready)
        finally:
            with self._changed:
                for claim in claims:
                    if claim.name in answered:
                        self._note_answer(claim)
                    elif self._is_waiting(claim):
                        self._groups.setdefault(claim.group, deque()).append(claim)
                self._changed.notify_all()
            self._is_turn_of_changes = True
            self._wake()

    def _next_claims(self) -> list[Claim]:
        """Take up to REQUESTS_MAX claims out of the groups, which take turns."""
        taken: list[Claim] = []
        seen = set()
        while len(taken) < REQUESTS_MAX and (group := self._first_group()) is not None:
            claims = self._groups[group] = self._groups.pop(group)
            # A job that has become due behind a backlog of its group does not wait for the whole backlog.
            is_newer = (
                group not in seen and self._is_waiting(claims[-1]) and to_ms(claims[-1].due) > to_ms(claims[0].now)
            )
            taken.append(claims.pop() if is_newer else claims.popleft())
            seen.add(group)
        return taken

    def _first_group(self) -> tuple[str, str] | None:
        while self._groups:
            group, claims = next(iter(self._groups.items()))
            while claims and not self._is_waiting(claims[0]):
                claims.popleft()
            if claims:
                return group
            del self._groups[group]
        return None

    def _is_waiting(self, claim: Claim) -> bool:
        return self._claims.get(claim.name) is claim

    def _find_slot(self, claim: Claim) -> bool:
        """Go on with the search for the claim's slot. Returns True if the claim can be sent."""
        now_s = self.clock.monotonic()
        claim.now = (claim.now.astimezone() + timedelta(seconds=now_s - claim.asked_s)).astimezone(claim.now.tzinfo)
        claim.asked_s = now_s
        try:
            if (slot := next_slot(claim.job, claim.passed, claim.now)) is None:
                return False
        except Exception:
            log.exception("job %s does not run, because its trigger has failed", claim.name)
            slot = None
        with self._changed:
            if not self._is_waiting(claim):
                return False
            claim.has_failed = slot is None
            claim.slot = slot or Slot(claim.due, None, ())  # from here on, the claim is not taken back
            return True

    def _note_answer(self, claim: Claim) -> None:
        run_id = claim.answer and claim.answer["run"]
        # The cluster repeats a grant to a process that asks again.
        if not run_id or not (run_id in self._runs or any(each["run"] == run_id for each in self._reports)):
            self._runs |= {run_id: Run(claim, self._session)} if run_id else {}
            self._news.claims.append(claim)
        del self._claims[claim.name]
        self._unsettled.add(claim.name)

    def _answer(self, claim: Claim, slot: Slot) -> Claimed | None:
        body = {
            "scheduler": self._session,
            "version": claim.version,
            "due_ms": to_ms(claim.due),
            "slot_ms": to_ms(slot.at),
            "next_ms": slot.following and max(to_ms(slot.following), to_ms(slot.at) + 1),
            "missed": bool(slot.missed),
        }
        try:
            answer = self.cluster.send(routes.CLAIM_RUN, claim.name, body, again=False)
        except (Refused, ConfigError) as error:
            if not _is_of_job(error):
                raise
            if error.code != "not_found":
                log.error("the cluster has refused a claim of job %s: %s", claim.name, error)  # noqa: TRY400
            return None
        if self._standby is not None:
            self._standby.note_outcome(claim.name, answer["outcome"])
        return answer

    def _send_change(self) -> None:
        with self._changed:
            self._is_turn_of_changes = False
            # A job's claim is older than its change, so it goes first.
            if (name := next((each for each in self._changes if each not in self._claims), None)) is None:
                return
            body = self._changes[name]
        refusal = ""
        try:
            if body is None:
                self.cluster.send(routes.WITHDRAW_APPLICATION_JOB, name, {})
            else:
                takes_job = self._standby is None or self._standby.takes_job(name, is_stored="store" in body)
                self.cluster.send(
                    routes.DECLARE_APPLICATION_JOB, name, body | {"scheduler": self._session if takes_job else 0}
                )
        except (Refused, ConfigError) as error:
            if not _is_of_job(error):
                raise
            was_offer = body is not None and body.get("if_exists") is False and getattr(error, "code", "") == "conflict"
            refusal = str(error) if body is not None and not was_offer else ""
        with self._changed:
            if self._changes[name] is body:
                del self._changes[name]
            self._news.refused |= {name: refusal} if refusal else {}
            self._unsettled.add(name)
            self._changed.notify_all()

    def _refresh(self) -> None:
        live = self.cluster.refresh(self._session, whole=self._must_read_all)
        now_s = self.clock.monotonic()
        self._refresh_s, self._settle_s, self._must_read_all = now_s + REFRESH_S, now_s + SETTLE_S, False
        with self._changed:
            self._news.changed |= self._unsettled
            has_news, self._unsettled = bool(self._unsettled), set()
            known = {*self._runs, *(report["run"] for report in self._reports)}
            # A claim that seemed to have failed may have been granted later.
            for run_id in () if self._claims else set(live) - known:
                reason = "not started: the grant did not reach the process"
                self._reports.append({"run": run_id, "scheduler": self._session, "outcome": "lost", "reason": reason})
            for run_id, run in tuple(self._runs.items()):
                run.idle_since_s = (run.idle_since_s or now_s) if run.is_idle and run.is_idle() else None
                if run.idle_since_s is not None and now_s - run.idle_since_s >= DROPPED_S:
                    self.finish(run_id, "lost", "the executor has ended the run without an outcome")
        if has_news:
            self._wake()

    def _note_changes(self, names: Collection[str]) -> None:
        with self._changed:
            self._news.changed.update(names)
        self._wake()


def _call_together(function: Callable[[T], None], items: Sequence[T]) -> None:
    """Call the function for each item, each in a thread. Raises the first exception once all calls have ended."""
    errors: list[Exception] = []
    threads = []

    def call(item: T) -> None:
        try:
            function(item)
        except Exception as error:  # noqa: BLE001 - it is raised below
            errors.append(error)

    for item in items[1:]:
        thread = threading.Thread(target=call, args=(item,), name="peercron-request", daemon=True)
        try:
            thread.start()
            threads.append(thread)
        except RuntimeError:  # the program is ending, or has too many threads
            call(item)
    for item in items[:1]:
        call(item)
    for thread in threads:
        thread.join()
    if errors:
        raise errors[0]


def _is_of_job(error: Refused | ConfigError) -> bool:
    return isinstance(error, ConfigError) or error.code in _OF_JOB


def _encodable(text: str) -> str:
    return text.encode(errors="backslashreplace").decode()
