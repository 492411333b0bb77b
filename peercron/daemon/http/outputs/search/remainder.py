"""Searches the outputs that the files of the members do not cover, and names those that are out of reach.

This node fetches them as `run logs` does. So a worker never learns the text, which may be a leaked password.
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
from aiohttp import web

from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, AttemptState, Run
from peercron.core.queries.counted_shards import is_one_of_many
from peercron.core.queries.history_rows import is_output_unwritten
from peercron.core.queries.member_names_and_sessions import name_of
from peercron.core.queries.packed_runs import outcome_and_times, unpack_run
from peercron.core.queries.runs import run_of_shard
from peercron.daemon.http.interfaces import CLOCK, node_of
from peercron.daemon.http.outputs.search.files import Coverage, Sought, line_view
from peercron.daemon.http.outputs.search.gaps import Gaps
from peercron.daemon.http.outputs.search.older_runs import OlderRuns
from peercron.daemon.http.outputs.sources import Wanted, open_output
from peercron.daemon.http.outputs.stored import is_cut
from peercron.errors import Refused
from peercron.execution.outputs.holdings import attempt_ends_at
from peercron.execution.outputs.line_blocks import folded
from peercron.execution.outputs.output import split_tail
from peercron.execution.outputs.search import DROPPED, LineFinder, Match, Searched
from peercron.formats.api.history import FoundLine, SearchGap
from peercron.formats.outputs.frames import Note
from peercron.formats.outputs.pieces import Piece
from peercron.node.history.queries import job_keys, runs_with_output
from peercron.views.history import run_of_row
from peercron.views.json_rows import instant

#: Time limit for all that is done here.
REMAINDER_S: Final = 20.0
#: This many outputs are fetched at a time.
READERS: Final = 8
#: This many outputs can wait for their turn. The time would not suffice for more.
UNREAD_MAX: Final = 20_000
_UNWRITTEN: Final = "the host could not write the output"
_TOO_MUCH: Final = "the search ran out of time; choose fewer jobs or a shorter period"


class Remainder:
    """The second step of one search. Create it before the first step, so that it expects no later attempt."""

    def __init__(self, request: web.Request, sought: Sought) -> None:
        self._request, self._sought, self._state = request, sought, sought.state
        self._live, self._ended = list(self._state.runs.values()), dict(self._state.ended_runs)
        self._period = (sought.since_ms, self._state.now_ms)
        self._ends_s = 0.0
        #: (run id, token) -> the best file that a member has searched, and the name of that member.
        self._files: dict[tuple[str, int], tuple[Searched, str]] = {}
        #: Ids of the runs whose attempts were compared with these files.
        self._compared: set[str] = set()
        self._unread: dict[tuple[str, int], Wanted] = {}
        #: The live attempts that must have a file by now, or could not create one.
        self._in_doubt: set[tuple[str, int]] = set()
        self._lines: list[FoundLine] = []
        self._gaps = Gaps()

    async def search(self, coverages: Mapping[str, Coverage]) -> tuple[list[FoundLine], list[SearchGap]]:
        """Return further lines, and what stays unsearched. `coverages` are those of the members, by their names."""
        self._ends_s = self._request.app[CLOCK].monotonic() + REMAINDER_S
        await asyncio.to_thread(self._compare_with_state, coverages)
        try:
            await node_of(self._request).history.ask(
                partial(self._compare_with_history, OlderRuns(self._sought, coverages))
            )
        except Refused as refused:
            if refused.code != "not_found":
                self._gaps.add(f"the older runs are unknown: {refused.message}")
        waiting = iter(list(self._unread.values()))
        with suppress(TimeoutError):
            async with asyncio.timeout(self._left_s()), asyncio.TaskGroup() as readers:
                for _ in range(READERS):
                    readers.create_task(self._read_all(waiting))
        for wanted in self._unread.values() if self._room() else ():
            self._add_gap(wanted, _TOO_MUCH)
        return self._lines, self._gaps.listed()

    def _left_s(self) -> float:
        return self._ends_s - self._request.app[CLOCK].monotonic()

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
        for run in self._runs():
            if self._left_s() <= 0:
                self._gaps.add(_TOO_MUCH)
                return
            self._compared.add(run.id)
            for part in (run, *(run_of_shard(run, shard) for shard in run.ended)):
                for attempt in part.attempts:
                    self._compare(part, attempt, coverages.get(name_of(self._state, attempt.member)))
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

    def _compare(self, run: Run, attempt: Attempt, host: Coverage | None) -> None:
        """Decide what is left to do for an attempt. `host`: the answer of its own host, if that is a member."""
        wanted, is_listed = Wanted(run, attempt), host is not None
        if attempt.finished_ms is not None and attempt.finished_ms < self._sought.since_ms:
            return
        file, _ = self._files.pop((run.id, attempt.token), (None, ""))
        tail, is_lost = split_tail(attempt.output_tail)[1], attempt.state is AttemptState.LOST
        if not tail and is_output_unwritten(attempt) and (file is None or not file.end):
            self._add_gap(wanted, _UNWRITTEN)
            if is_listed:
                return
        elif file is not None and file.end and not file.gap and attempt_ends_at(attempt, file.end) is not False:
            return
        elif host is not None and attempt.state in LIVE_ATTEMPT_STATES and (file or not host["is_writable"]):
            self._in_doubt.add((run.id, attempt.token))
        elif file is None and is_listed and not attempt.output_tail and not is_lost:  # it has written nothing
            return
        lacks_tail = attempt.state in LIVE_ATTEMPT_STATES or is_lost or (not tail and (file or is_one_of_many(run)))
        if attempt.scheduler or not (lacks_tail or is_cut(attempt)):
            if folded(self._sought.text) in folded(tail):
                finder = LineFinder(self._sought.text)
                self._add_lines(wanted, finder.feed(Piece(0, f"{tail}\n".encode(errors="replace"))))
            if is_cut(attempt):
                self._add_gap(wanted, "only the end of the output is kept")
        elif file is not None and file.gap == DROPPED and is_listed:
            self._add_gap(wanted, DROPPED)
        else:
            self._read_later(wanted)

    def _read_later(self, wanted: Wanted) -> None:
        if len(self._unread) < UNREAD_MAX:
            self._unread[wanted.run.id, wanted.token] = wanted
        else:
            self._add_gap(wanted, _TOO_MUCH)

    def _compare_with_history(self, older: OlderRuns, connection: sqlite3.Connection) -> None:
        """Fetch or name the outputs of older runs that no member has searched."""
        files = Counter(
            run_id.partition("#")[0] for (run_id, _), (file, _) in self._files.items() if file.end or file.gap
        )
        for row in runs_with_output(connection, self._period, set(filter(self._sought.selects, job_keys(connection)))):
            if self._left_s() <= 0:
                self._gaps.add(_TOO_MUCH)
                return
            if row.run_id in self._compared or (lack := older.lack_of(row, files[row.run_id])) is None:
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
        async with open_output(self._request, wanted, 0) as opened:
            if (row := wanted.row) is not None and not (row.outputs or row.last_line) and opened.seems_silent:
                return ""
            async for part in opened.parts:
                if isinstance(part, Note):
                    why = opened.missing.cause if opened.missing else "a part of the output is missing"
                    continue
                lines = await asyncio.to_thread(list, islice(finder.feed(part), self._room()))
                self._add_lines(wanted, lines)
                if not self._room():
                    return ""
            if wanted.attempt is not None and wanted.attempt.state in LIVE_ATTEMPT_STATES:
                if opened.may_be_lost or (opened.missing and (wanted.run.id, wanted.token) in self._in_doubt):
                    why = why or f"{_UNWRITTEN}, if there was any"
            elif opened.may_be_lost:
                why = why or "the worker has removed the outputs of that time for a limit, or cannot read them"
        self._add_lines(wanted, finder.finish())
        return why or finder.gap

    def _add_lines(self, wanted: Wanted, lines: Iterable[str]) -> None:
        node = self._host_of(wanted)
        for line in islice(lines, self._room()):
            self._lines.append(line_view(self._sought, wanted.run, Match(wanted.run.id, wanted.token, line), node))

    def _add_gap(self, wanted: Wanted, why: str) -> None:
        node = self._host_of(wanted)
        self._gaps.add(why, job=self._sought.job_of(wanted.run.id), run=wanted.run.id, node=node, outputs=1)

    def _host_of(self, wanted: Wanted) -> str:
        return name_of(self._state, wanted.attempt.member) if wanted.attempt else wanted.row.nodes if wanted.row else ""
