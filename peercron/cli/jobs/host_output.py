"""Prints the output of a run with shards host by host, with the name of the host before each line."""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, TypeVar

from peercron.cli.options import Options
from peercron.cli.output import in_zone, print_data_line, print_line, print_rows
from peercron.cli.pagination import pages
from peercron.cli.terminal.job_output import plain_output, plain_reason
from peercron.client.outputs import OutputReader, Patience, read_output, text_of
from peercron.errors import NoLeader, PeercronError, Unreachable
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.runs import RunView, ShardView

#: The pause between two reads of a run begins at the first value, and grows to the second.
PAUSE_S_MIN: Final = 0.05
PAUSE_S_MAX: Final = 1.0
#: A read is tried this often. That outlasts an election, or a restart that the command itself has caused.
TRIES_MAX: Final = 10
_LIVE: Final = ("queued", "running")

Result = TypeVar("Result")


class HostOutput:
    """Prints each host's output once its shard has ended, so that the lines of a host stay together."""

    def __init__(self, options: Options) -> None:
        self._options = options
        #: Id of each ended shard -> its state.
        self._states: dict[str, str] = {}
        #: The hosts, in the formats for programs.
        self._rows: list[dict[str, Any]] = []
        self._lacks_output = False

    def print_until_ended(self, run_id: str) -> RunView:
        """Return the run when it has ended. Raises PeercronError if the cluster stays out of reach."""
        pause_s = PAUSE_S_MIN
        while True:
            run: RunView = _patiently(partial(self._options.get, routes.GET_RUN.of(run_id)))
            counts = run["shard_summary"]["states"] if "shard_summary" in run else {}
            if sum(count for state, count in counts.items() if state not in _LIVE) > len(self._states):
                for shard in _patiently(partial(self._shards, run_id)):
                    if shard["state"] not in _LIVE and shard["id"] not in self._states:
                        self._print_host(shard)
            if run["finished_at"] is not None:
                return run
            time.sleep(pause_s)  # noqa: TID251 - the command line has no event loop
            pause_s = min(pause_s * 1.3, PAUSE_S_MAX)

    def is_complete(self, run: RunView) -> bool:
        """Return whether every host has succeeded, and its output was printed."""
        return set(self._states.values()) == {"succeeded"} and not run.get("absent") and not self._lacks_output

    def has_failed_host(self) -> bool:
        return any(state != "succeeded" for state in self._states.values())

    def print_outcome(self, run: RunView) -> None:
        """Print the hosts that were left out and the counts. In the formats for programs, print all hosts."""
        for each in run.get("absent", ()):
            self._report({"id": "", "node": each["node"], "state": "left_out", "reason": each["reason"]})
        if self._options.output not in ("table", "wide"):
            print_rows(self._options, self._rows, (), name="node")
        elif not self._options.quiet:
            counts = Counter(self._states.values())
            counts["left_out"] = run["shard_summary"]["left_out"] if "shard_summary" in run else 0
            told = ", ".join(f"{count} {state.replace('_', ' ')}" for state, count in counts.most_common() if count)
            print_line(
                f"run {run['id']} {run['state'].replace('_', ' ')}; hosts: {told or in_zone(run['reason'])}", err=True
            )

    def _shards(self, run_id: str) -> list[ShardView]:
        return list(chain.from_iterable(pages(self._options, routes.LIST_SHARDS.of(run_id), "shards")))

    def _print_host(self, shard: ShardView) -> None:
        attempt, node = shard["attempt"], shard["node"]
        output = self._output(shard) if attempt else b""
        self._states[shard["id"]] = shard["state"]
        if self._options.output in ("table", "wide"):
            _print_lines(node, output)
            output = b""
        row = {"id": shard["id"], "node": node, "state": shard["state"], "reason": shard["reason"]}
        self._report(row, attempt["exit_code"] if attempt else None, output)

    def _output(self, shard: ShardView) -> bytes:
        pieces: list[bytes] = []
        reader = OutputReader(shard["attempt"]["n"] if shard["attempt"] else 0, follow=True)
        path, patience = routes.READ_RUN_LOG.of(shard["id"]).path, Patience(TRIES_MAX * PAUSE_S_MAX)
        try:
            for part in read_output(self._options.connection(), path, reader, {}, patience):
                pieces.append(text_of(part))  # noqa: PERF401 - the pieces before an error are kept
            self._lacks_output |= reader.is_incomplete
        except PeercronError as error:
            self._lacks_output = True
            print_line(f"{shard['node']}: the output is incomplete: {error}", err=True)
        return b"".join(pieces)

    def _report(self, row: dict[str, str], exit_code: int | None = None, output: bytes = b"") -> None:
        if self._options.output not in ("table", "wide"):
            self._rows.append({**row, "exit_code": exit_code, "output": output.decode(errors="replace")})
        elif row["state"] != "succeeded":
            state, reason = row["state"].replace("_", " "), plain_reason(in_zone(row["reason"]))
            parts = (row["node"], "" if reason.startswith(state) else state, reason)
            print_line(": ".join(filter(None, parts)), err=True)


def _print_lines(node: str, output: bytes) -> None:
    """Print an output byte for byte. On a terminal, its escape sequences must not hide or fake the name of a host."""
    for line in output.removesuffix(b"\n").split(b"\n") if output else ():
        if sys.stdout.isatty():
            for row in plain_output(line.decode(errors="replace")).split("\n"):
                print_data_line(f"{node}: {row.expandtabs()}")
        else:
            sys.stdout.buffer.write(b"%s: %s\n" % (node.encode(), line))
    sys.stdout.buffer.flush()


def _patiently(read: Callable[[], Result]) -> Result:
    for _ in range(TRIES_MAX - 1):
        try:
            return read()
        except (Unreachable, NoLeader):
            time.sleep(PAUSE_S_MAX)  # noqa: TID251 - the command line has no event loop
    return read()
