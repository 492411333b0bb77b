"""Searches the outputs that the files of the members do not cover, and names those that are out of reach.

Each attempt of the period needs a whole output or a record of its silence. Everything else is a gap.

This node fetches the outputs as `run logs` does. So a worker never learns the text, which may be a leaked password.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final

import aiohttp

from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, AttemptState, Run
from peercron.core.queries.attempts.written_outputs import has_written
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.runs.lookups import run_of_shard
from peercron.core.queries.runs.packed_runs import outcome_and_times, unpack_run
from peercron.core.reasons.outcomes import OUTPUT_LOST
from peercron.errors import Refused
from peercron.execution.outputs.line_blocks import folded
from peercron.execution.outputs.missing_files import UNWRITTEN
from peercron.execution.outputs.output import split_tail
from peercron.formats.api.history import FoundLine, SearchGap
from peercron.formats.outputs.frames import Note
from peercron.formats.outputs.pieces import Piece
from peercron.node.history.queries import job_keys, runs_with_output
from peercron.outputs.holdings import attempt_ends_at
from peercron.outputs.reading.reader import Reader
from peercron.outputs.reading.sources import Opened, Wanted, open_output
from peercron.outputs.reading.stored import is_cut
from peercron.outputs.search.files import Coverage, Sought, line_view
from peercron.outputs.search.gaps import UNKNOWN, Gaps, OlderRuns, UnknownRuns
from peercron.outputs.search.kept_outputs import DROPPED, LineFinder, Match, Searched
from peercron.views.json_rows import instant
from peercron.views.runs.history import run_of_row

#: Time limit for all that is done here.
REMAINDER_S: Final = 20.0
#: This many outputs are fetched at a time.
READERS: Final = 8
#: This many outputs can wait for their turn. The time would not suffice for more.
UNREAD_MAX: Final = 20_000
_TOO_MUCH: Final = "the search ran out of time; choose fewer jobs or a shorter period"


class Remainder:
    """The second step of one search. Create it before the first step, so that it expects no later attempt."""

    def __init__(self, reader: Reader, sought: Sought) -> None:
        self._reader, self._sought, self._state = reader, sought, sought.state
        self._live, self._ended = list(self._state.runs.values()), dict(self._state.ended_runs)
        self._period = (sought.since_ms, self._state.now_ms)
        self._ends_s = 0.0
        #: (run id, token) -> the best file that a member has searched, and the name of that member.
        self._files: dict[tuple[str, int], tuple[Searched, str]] = {}
        #: Ids of the runs whose attempts were compared with these files.
        self._compared: set[str] = set()
        self._unread: dict[tuple[str, int], Wanted] = {}
        #: The outputs that were last written before the period, and the live ones that a member calls incomplete.
        self._earlier: set[tuple[str, int]] = set()
        self._incomplete: set[tuple[str, int]] = set()
        #: The live attempts whose host would not tell of a loss.
        self._unvouched: set[tuple[str, int]] = set()
        self._lines: list[FoundLine] = []
        self._gaps = Gaps()
        self._unknown = UnknownRuns(sought, self._gaps)

    async def search(self, coverages: Mapping[str, Coverage]) -> tuple[list[FoundLine], list[SearchGap]]:
        """Return further lines, and what stays unsearched. `coverages` are those of the members, by their names."""
        self._ends_s = self._reader.clock.monotonic() + REMAINDER_S
        await asyncio.to_thread(self._compare_with_state, coverages)
        history = self._reader.node.history
        try:
            if not await history.flush():
                await asyncio.to_thread(self._unknown.name_older, "this node has not written them to its history")
            await history.ask(partial(self._compare_with_history, OlderRuns(self._sought, coverages)))
        except Refused as refused:
            await asyncio.to_thread(self._unknown.name_older, refused.message)
        waiting = iter(list(self._unread.values()))
        with suppress(TimeoutError):
            async with asyncio.timeout(self._left_s()), asyncio.TaskGroup() as readers:
                for _ in range(READERS):
                    readers.create_task(self._read_all(waiting))
        for wanted in self._unread.values() if self._room() else ():
            self._add_gap(wanted, _TOO_MUCH)
        return self._lines, self._gaps.listed()

    def _left_s(self) -> float:
        return self._ends_s - self._reader.clock.monotonic()

    def _room(self) -> int:
        return max(0, self._sought.lines_max - len(self._lines))

    def _compare_with_state(self, coverages: Mapping[str, Coverage]) -> None:
        for name, coverage in sorted(coverages.items()):
            for file in map(Searched._make, coverage["outputs"]):
                known = self._files.get(key := (file.run_id, file.token))
                if known is None or (not file.gap, file.end) > (not known[0].gap, known[0].end):
                    self._files[key] = file, name
            for uid, written_ms in coverage["removed_ms"].items():
                why = f"those up to {instant(written_ms)} were removed for a limit of age or size"
                self._gaps.add(why, job=self._sought.job_of(uid), node=name)
            self._earlier.update((run_id, token) for run_id, token in coverage["earlier"])
            for run_id, token, why in coverage["incomplete"]:
                self._incomplete.add((run_id, token))
                self._gaps.add(why, job=self._sought.job_of(run_id), run=run_id, node=name, outputs=1)
        self._unknown.name_slices()
        for run in self._runs():
            if self._left_s() <= 0:
                self._gaps.add(_TOO_MUCH)
                return
            self._compared.add(run.id)
            for part in (run, *(run_of_shard(run, shard) for shard in run.ended)):
                for attempt in part.attempts:
                    self._compare(part, attempt, is_listed=name_of(self._state, attempt.member) in coverages)
        for file, name in self._files.values():
            if file.gap:
                self._gaps.add(file.gap, job=self._sought.job_of(file.run_id), run=file.run_id, node=name, outputs=1)

    def _runs(self) -> Iterator[Run]:
        """Yield the runs of the period that the state has in full."""
        sought = self._sought
        yield from (run for run in self._live if sought.selects(run.id))
        for uid in filter(sought.selects, self._ended):
            for packed in reversed(self._ended[uid]):
                if outcome_and_times(packed)[2] >= sought.since_ms:
                    yield unpack_run(uid, sought.job_of(uid), packed)

    def _compare(self, run: Run, attempt: Attempt, *, is_listed: bool) -> None:
        """Decide what is left to do for an attempt. `is_listed`: its own host has listed the files that it searched."""
        if attempt.finished_ms is not None and attempt.finished_ms < self._sought.since_ms:
            return
        wanted, (file, _) = Wanted(run, attempt), self._files.pop((run.id, attempt.token), (None, ""))
        tail, is_live = split_tail(attempt.output_tail)[1], attempt.state in LIVE_ATTEMPT_STATES
        if is_live and is_listed and (file is None or (run.id, attempt.token) in self._incomplete):
            # The attempt's host has already asked the output's writer whether anything is missing.
            return
        if not tail and OUTPUT_LOST in attempt.reason:
            self._add_gap(wanted, UNWRITTEN)
            if is_listed:
                return
        elif _is_covered(run, attempt, file):
            return
        if attempt.scheduler or (tail and attempt.state is not AttemptState.LOST and not is_cut(attempt)):
            if folded(self._sought.text) in folded(tail):
                finder = LineFinder(self._sought.text)
                self._add_lines(wanted, finder.feed(Piece(0, f"{tail}\n".encode(errors="replace"))))
            if is_cut(attempt):
                self._add_gap(wanted, "only the end of the output is kept")
        elif file is not None and file.gap == DROPPED and is_listed:
            self._add_gap(wanted, DROPPED)
        else:
            if is_live and not (is_listed or attempt.member in self._state.workers):  # a worker reports a loss
                self._unvouched.add((run.id, attempt.token))
            self._read_later(wanted)

    def _read_later(self, wanted: Wanted) -> None:
        if len(self._unread) < UNREAD_MAX:
            self._unread[wanted.run.id, wanted.token] = wanted
        else:
            self._add_gap(wanted, _TOO_MUCH)

    def _compare_with_history(self, older: OlderRuns, connection: sqlite3.Connection) -> None:
        """Fetch or name the outputs of older runs that no member has searched."""
        self._unknown.name_missing_rows(self._reader.node.history, connection)
        searched = {key for key, (file, _) in self._files.items() if file.end or file.gap}
        files = Counter(run_id.partition("#")[0] for run_id, _ in searched)
        earlier = Counter(run_id.partition("#")[0] for run_id, _ in self._earlier - searched)
        for row in runs_with_output(connection, self._period, set(filter(self._sought.selects, job_keys(connection)))):
            if self._left_s() <= 0:
                self._gaps.add(_TOO_MUCH)
                return
            count = files[row.run_id] + (earlier[row.run_id] if row.attempts > 1 else 0)  # a single one is fetched
            if row.run_id in self._compared or (lack := older.lack_of(row, count)) is None:
                continue
            if lack.can_be_fetched:
                self._read_later(Wanted(run_of_row(row), row=row))
            else:
                job = self._sought.job_of(row.run_id)
                self._gaps.add(lack.why, job=job, run=row.run_id, node=lack.node, outputs=lack.outputs)

    async def _read_all(self, waiting: Iterator[Wanted]) -> None:
        for wanted in waiting:
            if not self._room():
                return
            try:
                why = await self._read(wanted)
            except (aiohttp.ClientError, OSError):
                why = "the output broke off while it was read"
            del self._unread[wanted.run.id, wanted.token]
            if why:
                self._add_gap(wanted, why)
            await asyncio.sleep(0)  # an output without any source needs no IO

    async def _read(self, wanted: Wanted) -> str:
        """Search one output. Returns why that was not all of it, or ""."""
        finder, why = LineFinder(self._sought.text), ""
        async with open_output(self._reader, wanted, 0) as opened:
            async for part in opened.parts:
                if isinstance(part, Note):
                    why = opened.missing.cause if opened.missing else "a part of the output is missing"
                    continue
                lines = await asyncio.to_thread(list, islice(finder.feed(part), self._room()))
                self._add_lines(wanted, lines)
                if not self._room():
                    return ""
        self._add_lines(wanted, finder.finish())
        if (row := wanted.row) is not None and not (row.outputs or row.last_line or finder.end):
            return UNKNOWN
        return why or finder.gap or self._doubt(wanted, opened, is_empty=not finder.end)

    def _doubt(self, wanted: Wanted, opened: Opened, *, is_empty: bool) -> str:
        """Return why an output that was read without a sign of a loss may still lack something, or ""."""
        if wanted.attempt is not None and wanted.attempt.state in LIVE_ATTEMPT_STATES:
            if opened.may_be_lost:
                return "the worker could not write or keep all of the live output, or cannot tell"
            why = "it is unknown whether the live output is whole, because its node has not answered the search"
            return why if (wanted.run.id, wanted.token) in self._unvouched else ""
        if opened.may_be_lost:
            return "the worker has removed the outputs of that time for a limit, or cannot read them"
        return UNKNOWN if is_empty else ""

    def _add_lines(self, wanted: Wanted, lines: Iterable[str]) -> None:
        node = self._host_of(wanted)
        for line in islice(lines, self._room()):
            self._lines.append(line_view(self._sought, wanted.run, Match(wanted.run.id, wanted.token, line), node))

    def _add_gap(self, wanted: Wanted, why: str) -> None:
        node = self._host_of(wanted)
        self._gaps.add(why, job=self._sought.job_of(wanted.run.id), run=wanted.run.id, node=node, outputs=1)

    def _host_of(self, wanted: Wanted) -> str:
        return name_of(self._state, wanted.attempt.member) if wanted.attempt else wanted.row.nodes if wanted.row else ""


def _is_covered(run: Run, attempt: Attempt, file: Searched | None) -> bool:
    """Return whether the searched file is all that an attempt has written."""
    if file is None:
        return has_written(run, attempt) is False
    return file.end > 0 and not file.gap and attempt_ends_at(attempt, file.end) is not False
