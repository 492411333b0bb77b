"""peercron top shows the end of a run's output, and downloads no more than that."""

import pytest
from rich.console import Console

from peercron.cli.monitoring.top import job_output
from peercron.cli.monitoring.top.command import _ask_cluster
from peercron.cli.monitoring.top.job_list import Action, JobList
from peercron.cli.options import Options
from peercron.client import Connection
from peercron.execution.outputs.output import Output

MIB = 1 << 20


@pytest.fixture
def shown(shell, monkeypatch):
    """Return the rows that the key `l` shows of an output, and the number of bytes that it has downloaded."""

    def show(data, *, has_file=True):
        shell.ok("job", "add", "a", "--shell", "true")
        run_id = shell.json("job", "run", "a")["id"]
        token = shell.node_does(shell.node.start_attempt(run_id))
        output = Output(str(shell.node.folder / f"{token}.log"), 2 * MIB)
        output.write(data)
        output.finish()
        shell.node_does(shell.node.finish_attempt(run_id, output.tail()))
        if not has_file:
            (shell.node.folder / f"{token}.log").unlink(missing_ok=True)
        sizes, request = [], Connection.request

        def counted(*args, **kwargs):
            sizes.append(len((answer := request(*args, **kwargs)).body))
            return answer

        monkeypatch.setattr(Connection, "request", counted)
        jobs = JobList()
        jobs.rows = [{"key": "default/a", "last": {"run": run_id}}]
        _ask_cluster(Options(given_addresses=(shell.url,)), jobs, Action("log", "default/a"), Console(width=3_000))
        return jobs.text[2:], sum(sizes)

    return show


def numbered(count, width):
    return b"".join(b"%0*d\n" % (width - 1, number) for number in range(1, count + 1))


def test_only_the_last_lines_are_downloaded(shown):
    rows, size = shown(numbered(100_000, 16))
    assert size < 100_000
    assert [int(row.plain) for row in rows] == list(range(98_001, 100_001))


def test_long_lines_are_downloaded_up_to_a_limit(shown):
    rows, size = shown(numbered(2_000, 1_000))
    assert size < 1.5 * MIB
    assert [int(row.plain) for row in rows][-1_000:] == list(range(1_001, 2_001))


def test_a_colour_from_before_the_first_line_lasts(shown):
    rows, _ = shown(b"\x1b[31m" + numbered(2_001, 8))
    assert (rows[0].plain, rows[0].spans[0].style.color.number) == ("0000002", 1)


def test_a_gap_is_named(shown, monkeypatch):
    monkeypatch.setattr(job_output, "LOG_CHARS_MAX", 4 * MIB)
    rows, _ = shown(b"first\n" + b"x" * (4 * MIB) + b"\nlast\n")
    short = [row.plain for row in rows if "x" not in row.plain and "this line" not in row.plain]
    assert short == ["first", f"... {2 * MIB} bytes dropped ...", "last"]


def test_a_missing_beginning_is_named(shown):
    rows, _ = shown(numbered(1_000, 8), has_file=False)
    assert ("missing" in rows[0].plain, rows[-1].plain) == (True, "0001000")


def test_an_empty_output_is_named(shown):
    assert [row.plain for row in shown(b"")[0]] == ["no output"]
