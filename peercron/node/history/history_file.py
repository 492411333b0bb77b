"""The history file: adds rows, remembers the periods whose rows may be missing, and keeps the file within its limits.

The methods block, so the node calls them in threads. Any thread may call `read` and `check`. Only one thread at a time
may call the other methods.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar

from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.event_statistics import label_for
from peercron.core.model.history_rows import AuditEntry, HistoryRow, Incident, JobMove, Unwritten
from peercron.core.model.rewinds import Rewind
from peercron.core.model.runs import RunState
from peercron.core.row_copies import replace
from peercron.core.struct_rows import as_struct
from peercron.errors import DataDirError
from peercron.node.history import audit_table
from peercron.node.history.audit_table import AuditBatch, AuditGap, Deleted, utf8
from peercron.node.history.damage import Damaged, Loss, check_pages, damage_of, delete, inodes, set_aside, stored_bytes
from peercron.node.history.forks import Author, Fork, add_fork, old_author, set_old_author, with_gaps
from peercron.node.history.limits import GAPS_MAX, QUESTION_S_MAX
from peercron.node.history.rewinds import rewind_rows
from peercron.node.history.schema import (
    FORMAT,
    OUTCOMES,
    TABLES,
    UNSERVED,
    add_late_columns,
    columns_of_jobs,
    connect_for_reading,
    connect_for_writing,
    transaction,
)
from peercron.node.history.trimming import Unfinished, delete_old_entries, release_pages, trim_by_age, trim_by_size
from peercron.system.config.settings import HISTORY_BYTES_MAX, KEEP_AUDIT_MS, KEEP_HISTORY_MS
from peercron.system.host.atomic_files import make_folders
from peercron.system.host.file_status import exists

Answer = TypeVar("Answer")
Question = Callable[[sqlite3.Connection], Answer]

_NUMBER_OF_OUTCOME: Final = {outcome.value: number for number, outcome in enumerate(OUTCOMES[:UNSERVED])}
#: The reasons why the cluster could not run a slot, as `event_statistics.label_for` names them.
_UNSERVED_LABELS: Final = frozenset({"no_leader", "node_down"})
#: Value of the column `flow` for the first run of a flow. The id of this run is also the id of the flow.
OWN_FLOW: Final = "="
#: Size of the cache that maps jobs to their ids in the table `jobs`.
JOBS_REMEMBERED_MAX: Final = 10_000
#: A query checks its time limit each time SQLite's virtual machine has executed this many steps.
_STEPS: Final = 100_000

_ADD_INCIDENT: Final = "INSERT OR IGNORE INTO incidents VALUES (?, ?, ?, ?)"
#: True if this is the run to keep of a slot that has run in two generations: a success, and otherwise the later one.
#: A repair would repeat a success that the history has dropped.
_IS_RERUN: Final = (
    f"(excluded.outcome = 0, excluded.token >> {GENERATION_SHIFT}) > (outcome = 0, token >> {GENERATION_SHIFT})"
)
#: True if the old cluster has seen a better end of a run that was live at a recovery: a success before a failure, a
#: cancel and a loss, and then the later attempt. So all members keep the same end, whichever they have seen first.
_IS_FOUND: Final = (
    f"excluded.token >> {GENERATION_SHIFT} = token >> {GENERATION_SHIFT}"
    " AND (excluded.outcome, -excluded.token) < (outcome, -token)"
)
_REPLACES: Final = f"attempts = 0 OR {_IS_RERUN} OR {_IS_FOUND}"
#: True if the file has the same end from the ledger, of a run that has no start time because its program never started.
_COMPLETES_UNSTARTED: Final = (
    "started_ms IS NULL AND outputs IS NULL AND excluded.outputs IS NOT NULL"
    " AND attempts > 0 AND (excluded.outcome, excluded.token) = (outcome, token)"
)
#: Adds a run. If the run is already in the file, only its missing details are added. A row that came from the ledger
#: lacks such details, for example the start time and the exit code. A run also replaces a row without attempts: after a
#: recovery, the cluster counts slots as missed that another member has seen run.
_ADD_RUN: Final = f"""
INSERT INTO runs (job, slot_ms, name, manual, outcome, ended_ms, started_ms, attempts, exit_code, cpu_ms, peak_bytes,
  nodes, reason, flow, last_line, token, revision_number, is_repeated, outputs, asks_retry)
VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
ON CONFLICT (job, slot_ms, name) DO UPDATE SET started_ms = excluded.started_ms, exit_code = excluded.exit_code,
  cpu_ms = excluded.cpu_ms, peak_bytes = excluded.peak_bytes, nodes = excluded.nodes, flow = excluded.flow,
  last_line = excluded.last_line, is_repeated = excluded.is_repeated, outputs = excluded.outputs,
  asks_retry = COALESCE(excluded.asks_retry, asks_retry),
  outcome = CASE WHEN {_REPLACES} THEN excluded.outcome ELSE outcome END,
  ended_ms = CASE WHEN {_REPLACES} THEN excluded.ended_ms ELSE ended_ms END,
  reason = CASE WHEN {_REPLACES} OR (outcome, excluded.outcome) = (0, 0) THEN excluded.reason ELSE reason END,
  token = CASE WHEN {_REPLACES} THEN excluded.token ELSE token END,
  revision_number = CASE WHEN {_REPLACES} THEN excluded.revision_number ELSE revision_number END,
  attempts = CASE WHEN {_REPLACES} THEN excluded.attempts ELSE attempts END
WHERE ((started_ms IS NULL OR {_IS_RERUN} OR {_IS_FOUND}) AND excluded.started_ms IS NOT NULL)
  OR ({_COMPLETES_UNSTARTED}) OR (excluded.asks_retry AND asks_retry IS NULL)
"""  # noqa: S608


class Gap(NamedTuple):
    """A period of time. Runs that ended in this period may be missing in the file, or lack their duration.

    `final`: True if no other node had these runs when it was last asked.
    """

    from_ms: int
    through_ms: int
    final: bool = False

    def copy_status(self, copy_problem: str) -> str:
        """Return whether the missing runs will come, in words. `copy_problem`: why this node cannot copy, or ""."""
        if self.final:
            return "no other node has these runs"
        if copy_problem:
            return f"this node cannot copy them: {copy_problem}"
        return "this node is copying runs from other nodes"


@as_struct
class Retention:
    """How long rows are kept, and how large the file may become."""

    keep_ms: int = KEEP_HISTORY_MS
    bytes_max: int = HISTORY_BYTES_MAX
    keep_audit_ms: int = KEEP_AUDIT_MS


class DroppedRuns(NamedTuple):
    """The limit of size or the job's own limit has deleted runs of a job up to an instant."""

    uid: str
    key: str
    through_ms: int


class HistoryFile:
    """One node's history.

    Args:
        path: the file. It is created at `open`.
        owner: the id of this node's data directory. If `path` holds a file with another owner, `open` replaces it.
        retention: what to keep.
        durable: whether the file must survive a power failure.
        now_s: returns monotonic seconds, to end queries that take too long.
    """

    def __init__(
        self, path: Path, owner: str, retention: Retention, now_s: Callable[[], float], *, durable: bool = True
    ) -> None:
        self.path, self.retention = path, retention
        self._owner, self._durable, self._now_s = owner, durable, now_s
        self._connection: sqlite3.Connection | None = None
        #: (uid, key) of a job -> its id in the table `jobs`.
        self._jobs: dict[tuple[str, str], int] = {}
        #: All runs and slots that ended at or before this instant were written to the file, except those in a `Gap`.
        self.through_ms = 0
        #: The index up to which the same holds for the entries of the audit log.
        self.audit_through = 0
        #: The `ClusterState.generation` from which the newest rows come. 0: unknown, because the file is new.
        self.generation = 0
        #: See `forks.old_author`. Call `join` or `stay` before you add rows.
        self.old_author: Author | None = None
        #: Why this file has replaced an earlier one. None: no history was lost.
        self.loss: Loss | None = None
        #: Grows before and after each replacement of the file. So it is odd while the file must not be read.
        self.epoch = 0
        #: The inodes of the open files. Empty: the file is closed.
        self._inodes: tuple[int | None, ...] = ()

    # Methods that use the connection for writing. Only one thread at a time may call them.

    def open(self, now_ms: int = 0, written_ms: int = 0, *, is_expected: bool = False) -> None:
        """Open the file. A file that is damaged, has another format or belongs to another data directory is replaced.

        `now_ms` and `written_ms` are as for `replace`. `is_expected`: the node has kept a history before, so a missing
        file is a loss.

        Raises:
            sqlite3.Error, OSError: the file cannot be used.
        """
        try:
            if exists(self.path) and self._open_existing():
                return
        except sqlite3.DatabaseError as error:
            self.close()
            if not (why := damage_of(error)):
                raise  # the disk is full or the file is locked, for example
            self.replace(Loss(now_ms, why), written_ms)
            return
        self._create(Loss(now_ms, "was missing") if is_expected else None, written_ms, delete)

    def _open_existing(self) -> bool:
        """Open the file. Returns False if it is not a history of this data directory in this format."""
        self._connection = connect_for_writing(self.path, durable=self._durable)
        (version,) = self._connection.execute("PRAGMA user_version").fetchone()
        known = dict(self._connection.execute("SELECT key, value FROM about")) if version == FORMAT else {}
        if known.get("owner") != self._owner:
            return False
        add_late_columns(self._connection)
        self.through_ms, self.generation = known["through_ms"], known["generation"]
        self.audit_through = known.get("audit_through", 0)
        self.old_author = old_author(self._connection)
        self.loss = Loss(known["lost_ms"], known["lost_why"]) if "lost_why" in known else None
        self._mark_open()
        return True

    def replace(self, loss: Loss, written_ms: int) -> None:
        """Set the file aside, and create a new one with a gap up to `written_ms`.

        `written_ms`: the lost file may have had runs that ended up to this instant, and that the node will not add
        again by applying its log. 0: there are none.
        """
        self._create(loss, written_ms, set_aside)

    def _create(self, loss: Loss | None, written_ms: int, remove: Callable[[Path], None]) -> None:
        self.epoch |= 1
        self.close()
        self.loss = loss = loss or self.loss  # an earlier try may have removed the lost file, and then failed
        try:
            remove(self.path)
            make_folders(self.path.parent, mode=0o700)
            self._connection = connect_for_writing(self.path, durable=self._durable)
            self._connection.executescript(f"BEGIN; {TABLES} PRAGMA user_version = {FORMAT}; COMMIT")
            add_late_columns(self._connection)
            if loss is not None:
                self._note("lost_ms", loss.at_ms)
                self._note("lost_why", loss.why)
                if written_ms:
                    self.add_gap(0, written_ms)
            # The owner is written last. If a crash prevents this, the next `open` replaces the incomplete file.
            for key, value in (("through_ms", 0), ("generation", 0), ("owner", self._owner)):
                self._note(key, value)
        except BaseException:
            self.close()
            raise
        self._mark_open()

    def _mark_open(self) -> None:
        self._inodes = inodes(self.path)
        self.epoch += self.epoch % 2

    def close(self) -> None:
        self._inodes = ()
        if self._connection is not None:
            self._connection.close()
            self._connection = None
        self._jobs.clear()
        self.through_ms = self.audit_through = self.generation = 0
        self.old_author = None

    @property
    def is_open(self) -> bool:
        """True: the file is open, and has all its tables."""
        return bool(self._inodes)

    def is_too_large(self) -> bool:
        """Return whether the file is larger than its limit. It need not be open."""
        return exists(self.path) and self.path.stat().st_size > self.retention.bytes_max

    def sync(self) -> None:
        """Make all rows that were added so far survive a power failure."""
        connection = self._connected()
        if self._durable:
            connection.execute("PRAGMA synchronous = FULL")
            try:
                with self._transaction():  # SQLite syncs only for a transaction that changes something
                    self._note("syncs", audit_table.noted(connection, "syncs") + 1)
            finally:
                connection.execute("PRAGMA synchronous = NORMAL")

    def add_audit(self, batch: AuditBatch) -> None:
        """Add entries of the audit log in one transaction, and a gap if the file lacks the ones before them."""
        with self._transaction() as connection:
            audit_table.add_batch(connection, batch)
        self.audit_through = max(self.audit_through, batch.through)

    def fill_audit_gap(
        self, entries: Sequence[AuditEntry], gap: AuditGap, left: Sequence[AuditGap], starts_deleted_ms: int = 0
    ) -> None:
        """Add another node's entries, and replace a gap by `left`. That node has deleted started runs up to a time."""
        with self._transaction() as connection:
            audit_table.add_entries(connection, entries)
            audit_table.replace_gaps(connection, [gap], left)
            audit_table.note_deleted(connection, Deleted(starts_through_ms=min(starts_deleted_ms, gap.until_ms)))

    def fill_gap(
        self, rows: Sequence[HistoryRow | Incident], gap: Gap, left: Sequence[Gap], dropped: Sequence[DroppedRuns] = ()
    ) -> None:
        """Add another node's rows, and replace a gap by `left`. `dropped`: the runs that that node has deleted."""
        self.add_copies(rows)
        with self._transaction() as connection:
            for uid, key, through_ms in dropped:
                values = min(through_ms, gap.through_ms), self._number_of_job(connection, uid, key)
                connection.execute("UPDATE jobs SET dropped_ms = MAX(dropped_ms, ?) WHERE id = ?", values)
            _replace_gaps(connection, [gap], left)

    def add_copies(self, rows: Sequence[HistoryRow | Incident]) -> None:
        """Add another node's rows. A run of an earlier generation gets the key that its job has in this file.

        The old cluster may have renamed the job between the stops of two members. The run would then count twice.
        """
        first_token = (self.generation - 1) << GENERATION_SHIFT
        uids = {row.job_uid for row in rows if isinstance(row, HistoryRow) and row.token < first_token}
        if uids:
            query = "SELECT uid, key FROM jobs WHERE uid IN (SELECT value FROM json_each(?))"
            keys = dict(self._connected().execute(query, (json.dumps([*uids]),)))
            rows = [
                replace(row, job_key=keys.get(row.job_uid, row.job_key)) if isinstance(row, HistoryRow) else row
                for row in rows
            ]
        self.add(rows)

    def add(self, rows: Iterable[Unwritten], through_ms: int | None = None) -> None:
        """Add rows in one transaction. A row that is already in the file gets only the details that it lacks.

        `through_ms`: the instant up to which the file is complete once these rows are added. The file then has every
        run and slot that ended at or before this instant, except in the periods that `add_gap` has recorded. Pass None
        to leave `self.through_ms` unchanged, for example if more rows are still to come.
        """
        with self._transaction() as connection:
            runs, incidents, known_ms = list[tuple[Any, ...]](), [], self.through_ms
            for row in rows:
                if isinstance(row, Incident):
                    incidents.append((row.at_ms, row.kind, row.what, row.name))
                elif isinstance(row, JobMove):
                    connection.executemany(_ADD_RUN, runs)
                    runs.clear()
                    self._move(connection, row)
                elif isinstance(row, Rewind):
                    connection.executemany(_ADD_RUN, runs)
                    connection.executemany(_ADD_INCIDENT, incidents)
                    runs, incidents, known_ms = [], [], min(known_ms, row.to_ms)
                    rewind_rows(connection, row)
                elif isinstance(row, AuditEntry):
                    audit_table.add_entries(connection, [row])
                else:
                    runs.append(self._values(connection, row))
            connection.executemany(_ADD_RUN, runs)
            connection.executemany(_ADD_INCIDENT, incidents)
            if through_ms is not None and through_ms > known_ms:
                self._note("through_ms", through_ms)
        self.through_ms = max(known_ms, through_ms or 0)

    def begin_generation(self, generation: int) -> None:
        """Record the `ClusterState.generation` from which the next rows come."""
        self._note("generation", generation)
        self.generation = generation

    def note_fork(self, fork: Fork) -> None:
        """Record that the file has the rows of a fork."""
        with self._transaction() as connection:
            add_fork(connection, fork)

    def stay(self) -> None:
        """Go on with the log that the file has followed so far."""
        with self._transaction() as connection:
            set_old_author(connection, None)
        self.old_author = None

    def join(self, fork: Fork, skipped_ms: int, key_of: Callable[[str], str | None]) -> None:
        """Follow the log of another cluster from now on. The file is complete only up to the beginning of its fork.

        `skipped_ms`: the node has not applied that log up to this instant. `key_of` returns the key that the job with
        a uid has there, or None. With another key, the copies of its runs would count twice.
        """
        # Other members may have a gap that ends at `from_ms`. They can fill their gap from this file only if this
        # file's own gap begins later.
        through_ms = min(self.through_ms, fork.from_ms and fork.from_ms + 1)
        # If the file has followed the old cluster past `from_ms`, it has all audit entries from before the fork. That
        # holds even if `audit_through` is lower than the fork's first index.
        has_outlasted = self.audit_through and self.through_ms > fork.from_ms
        audit_through = fork.first_index - 1 if has_outlasted else min(self.audit_through, fork.first_index - 1)
        with self._transaction() as connection:
            add_fork(connection, with_gaps(connection, fork))
            if through_ms < skipped_ms:
                _add_gap(connection, through_ms, skipped_ms)
            for uid, old_key in columns_of_jobs(connection, "uid", "key"):
                if (key := key_of(uid)) and key != old_key:
                    self._move(connection, JobMove(0, uid, old_key, key))
            self._note("through_ms", through_ms)
            self._note("audit_through", audit_through)
            set_old_author(connection, None)
        self.through_ms, self.audit_through, self.old_author = through_ms, audit_through, None

    def first_ms(self) -> int | None:
        """Return the earliest `ended_ms` in the table `runs`. None: the table is empty."""
        (found,) = self._connected().execute("SELECT MIN(ended_ms) FROM runs").fetchone()
        return None if found is None else int(found)

    def add_gap(self, from_ms: int, through_ms: int) -> None:
        """Remember that runs which ended in this time may be missing."""
        with self._transaction() as connection:
            _add_gap(connection, from_ms, through_ms)

    def settle_gap(self, gap: Gap, left: Sequence[Gap]) -> None:
        """Replace a gap by those parts of it whose rows are still missing."""
        with self._transaction() as connection:
            _replace_gaps(connection, [gap], left)

    def trim(
        self, now_ms: int, keep_ms_of: Callable[[str], int] = lambda _key: 0, must_stop: Callable[[], bool] = bool
    ) -> int:
        """Delete rows beyond the limits. Returns how many rows were deleted from the table `runs`.

        `keep_ms_of` returns how long the history of a job is kept, given its key. If it returns 0,
        `retention.keep_ms` applies. Raises Unfinished if `must_stop` says so after a step, or if a query is in the way.
        """

        def after_step() -> None:
            if must_stop():
                raise Unfinished

        connection = self._connected()
        keys = list(columns_of_jobs(connection, "id", "key"))
        own_before_ms = {job: now_ms - keep_ms for job, key in keys if (keep_ms := keep_ms_of(key))}
        try:
            for _ in delete_old_entries(connection, now_ms - self.retention.keep_audit_ms):
                after_step()
            deleted = trim_by_age(connection, now_ms - self.retention.keep_ms, own_before_ms, after_step)
            deleted += trim_by_size(connection, self.retention.bytes_max, after_step)
            if deleted or stored_bytes(self.path) > self.retention.bytes_max:
                release_pages(connection, self.retention.bytes_max, after_step)
            return deleted
        finally:
            # Forget the cached ids, even after an error: jobs may have been deleted, and SQLite can reuse their ids.
            self._jobs.clear()

    def _values(self, connection: sqlite3.Connection, row: HistoryRow) -> tuple[Any, ...]:
        name = row.run_id.partition("/")[2]
        return (
            self._number_of_job(connection, row.job_uid, row.job_key),
            row.slot_ms,
            "" if name == str(row.slot_ms) else name,
            row.manual,
            _number_of_outcome(row),
            row.ended_ms,
            row.started_ms,
            row.attempts,
            row.exit_code,
            row.cpu_ms,
            row.peak_bytes,
            utf8(row.nodes),
            utf8(row.reason),
            OWN_FLOW if row.flow == row.run_id else row.flow,
            utf8(row.last_line),
            row.token,
            row.revision_number,
            row.is_repeated,
            row.outputs,
            row.asks_retry or None,
        )

    def _move(self, connection: sqlite3.Connection, move: JobMove) -> None:
        """Give the rows of a job its new key. If the log is applied again, the file has rows under both keys."""
        ids = dict(
            connection.execute(
                "SELECT key, id FROM jobs WHERE key IN (?, ?) AND uid = ?", (move.old_key, move.key, move.job_uid)
            )
        )
        old, new = ids.get(move.old_key), ids.get(move.key)
        self._jobs.pop((move.job_uid, move.old_key), None)
        if new is None:
            connection.execute("UPDATE jobs SET key = ? WHERE id = ?", (move.key, old))
        else:
            connection.execute("UPDATE OR IGNORE runs SET job = ? WHERE job = ?", (new, old))
            connection.execute("DELETE FROM runs WHERE job = ?", (old,))
            connection.execute("DELETE FROM jobs WHERE id = ?", (old,))

    def _number_of_job(self, connection: sqlite3.Connection, uid: str, key: str) -> int:
        number = self._jobs.get((uid, key))
        if number is None:
            connection.execute("INSERT OR IGNORE INTO jobs (uid, key) VALUES (?, ?)", (uid, key))
            (number,) = connection.execute("SELECT id FROM jobs WHERE key = ? AND uid = ?", (key, uid)).fetchone()
            if len(self._jobs) >= JOBS_REMEMBERED_MAX:
                self._jobs.clear()
            self._jobs[uid, key] = number
        return number

    def _note(self, key: str, value: str | int) -> None:
        self._connected().execute("INSERT OR REPLACE INTO about VALUES (?, ?)", (key, value))

    def _connected(self) -> sqlite3.Connection:
        assert self._connection is not None, "`open` must be called first"
        return self._connection

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        connection = self._connected()
        self._check_inodes()
        try:
            with transaction(connection):
                yield connection
        except BaseException:
            self._jobs.clear()  # the rollback may remove jobs that this transaction has added
            raise

    # Methods that read. Any thread may call them.

    def read(self, question: Question[Answer]) -> Answer:
        """Call `question` with a connection to the file, and return its answer.

        Raises:
            TimeoutError: the answer takes longer than QUESTION_S_MAX.
            sqlite3.Error, OSError: the file cannot be read.
        """
        until_s = self._now_s() + QUESTION_S_MAX
        return self._read(question, lambda: self._now_s() > until_s)

    def check(self, must_stop: Callable[[], bool]) -> None:
        """Read the whole file, to find damage that no query has met. Raises as `read`, at the latest if `must_stop`."""
        self._read(check_pages, must_stop)

    def _read(self, question: Question[Answer], must_stop: Callable[[], bool]) -> Answer:
        epoch = self.epoch
        self._check_inodes()
        with closing(connect_for_reading(self.path)) as connection:
            connection.set_progress_handler(must_stop, _STEPS)
            connection.execute("BEGIN")  # all statements of `question` then see the same rows
            try:
                answer = question(connection)
            except sqlite3.OperationalError as error:
                if str(error) == "interrupted":
                    raise TimeoutError from None
                raise
        if epoch % 2 or epoch != self.epoch:
            raise sqlite3.OperationalError("the node is replacing it")
        return answer

    def _check_inodes(self) -> None:
        if (opened := self._inodes) and opened != inodes(self.path):
            raise Damaged("was deleted or replaced")


def note_old_author(path: Path, old: Author) -> None:
    """Record durably in the file of a stopped node that this member gives up its log; see `forks`.

    A missing or damaged file is left alone, because the node replaces it.

    Raises:
        DataDirError: the file cannot be written.
    """
    try:
        if exists(path):
            with closing(connect_for_writing(path, durable=True)) as connection:
                connection.execute("PRAGMA synchronous = FULL")
                with transaction(connection):
                    set_old_author(connection, old_author(connection) or old)
    except (sqlite3.Error, OSError) as error:
        if not damage_of(error):
            raise DataDirError(f"{path} cannot be written: {error}; mend that, or delete this history") from error


def _add_gap(connection: sqlite3.Connection, from_ms: int, through_ms: int) -> None:
    connection.execute("INSERT OR IGNORE INTO gaps (from_ms, through_ms) VALUES (?, ?)", (from_ms, through_ms))
    oldest = connection.execute("SELECT * FROM gaps ORDER BY from_ms LIMIT 2").fetchall()
    (count,) = connection.execute("SELECT COUNT(*) FROM gaps").fetchone()
    if count > GAPS_MAX:
        both = Gap(oldest[0][0], max(gap[1] for gap in oldest))
        _replace_gaps(connection, [Gap(*gap) for gap in oldest], [both])


def _replace_gaps(connection: sqlite3.Connection, old: Iterable[Gap], new: Iterable[Gap]) -> None:
    connection.executemany("DELETE FROM gaps WHERE from_ms = ? AND through_ms = ?", [gap[:2] for gap in old])
    connection.executemany("INSERT OR REPLACE INTO gaps VALUES (?, ?, ?)", new)


def _number_of_outcome(row: HistoryRow) -> int:
    if row.outcome == RunState.SKIPPED and label_for(row.reason) in _UNSERVED_LABELS:
        return UNSERVED
    return _NUMBER_OF_OUTCOME[row.outcome]
