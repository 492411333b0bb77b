"""peercron top updates a live screen in a terminal, and prints one screen elsewhere. Any node can answer."""

from __future__ import annotations

import fcntl
import io
import json
import os
import pty
import random
import select
import signal
import struct
import subprocess
import sys
import termios
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pyte
import pytest
from rich.console import Console, RenderableType

from peercron.cli.monitoring.problems import fetch_problems
from peercron.cli.monitoring.top.command import OverviewSource
from peercron.cli.monitoring.top.job_list import JobList, View, acting_namespaces, keys_of
from peercron.cli.monitoring.top.job_output import output_rows
from peercron.cli.monitoring.top.screen import draw, draw_jobs, draw_to_fit
from peercron.cli.options import Options
from peercron.client import Connection
from peercron.errors import Unreachable
from peercron.system.text.terminal_text import shown_line
from tests.cli.conftest import Shell
from tests.client.refused_addresses import REFUSING, REFUSING_TOO
from tests.core.fleet import add_fleet, lose
from tests.style.project_tools import ROOT

SIZE = (110, 30)
SEEN_S = 20
READS_MAX = 500


@pytest.fixture
def busy(shell: Shell) -> Shell:
    """A cluster with a started run, a queue item and a held lock."""
    shell.ok("job", "add", "report", "--every", "1h", "--shell", "true")
    run = shell.json("job", "run", "report")
    shell.node_does(shell.node.start_attempt(run["id"]))
    shell.ok("queue", "put", "mail", "1")
    shell.ok("lock", "acquire", "db", "--owner", "me")
    return shell


def drawn(seen: RenderableType, width: int = SIZE[0]) -> list[str]:
    console = Console(width=width, file=io.StringIO(), no_color=True)
    console.print(seen)
    assert isinstance(console.file, io.StringIO)
    return [line.rstrip() for line in console.file.getvalue().splitlines()]


def overview(shell: Shell, **changes: Any) -> dict[str, Any]:
    seen: dict[str, Any] = json.loads(shell.ok("top", "-o", "json"))
    return seen | changes


@pytest.mark.parametrize(
    ("rights", "may_act"),
    [
        ({}, True),
        ({"scopes": ["read", "run"]}, True),
        ({"scopes": [], "namespace_scopes": {"default": ["read", "run"]}}, True),
        ({"scopes": [], "namespace_scopes": {"default": ["read"], "shop": ["read", "run"]}}, False),
    ],
)
def test_it_offers_only_the_keys_that_the_user_may_press(busy: Shell, rights: Any, may_act: bool) -> None:
    rows = OverviewSource(Options(given_addresses=(busy.url,))).fetch_jobs()
    jobs = JobList(rows, acts_in=acting_namespaces(rights))
    hints = drawn(draw_jobs(("n1", overview(busy)), jobs, "", *SIZE))[-1]
    assert ("p pause" in hints, jobs.press("p", 9) is not None, "run@default" not in jobs.note) == (may_act,) * 3
    assert jobs.press("l", 9) is not None


def test_without_a_terminal_it_prints_one_screen(busy: Shell) -> None:
    output = busy.ok("top")
    assert output == busy.ok("top", "--once")
    assert "\x1b" not in output
    words = [line.split() for line in output.splitlines()]
    assert words[0][:5] == ["peercron", "healthy", "leader", "n1", "term"]
    assert ["report", "n1", "started", "0ms", "1"] in words
    assert ["mail", "1", "1", "0", "0"] in words
    assert ["db", "me", "0ms", "0"] in words
    assert any(line[1:4] == ["run", "started", "report"] for line in words)


def test_json_output_has_the_data_of_the_screen(busy: Shell) -> None:
    assert [row["job"] for row in overview(busy)["runs"]] == ["default/report"]


def test_top_fails_if_no_node_answers(shell: Shell) -> None:
    result = shell("top", "--addr", f"{REFUSING},{REFUSING_TOO}", "--once")
    assert result.exit_code == 4
    assert "cannot reach 127.0.0.1:" in result.stderr


def test_a_node_that_answers_is_asked_first_from_then_on(shell: Shell) -> None:
    source = OverviewSource(Options(given_addresses=(f"http://{REFUSING}", shell.url)))
    assert source.fetch(5)[0] == shell.url
    assert source.addresses[0] == shell.url


def test_members_are_asked_even_if_addr_does_not_name_them(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    source = OverviewSource(Options(given_addresses=(shell.url,)))
    status = {"cluster": "c", "healthy": True, "leader": "n1", "members": [{"http": "127.0.0.1:2"}, {"http": None}]}
    monkeypatch.setattr(shell.node, "status", lambda: status)
    source.fetch(5)
    asked = []

    def fetch(address: str, rows: int) -> dict[str, Any]:
        asked.append(address)
        raise Unreachable

    monkeypatch.setattr(source, "_fetch_from", fetch)
    with pytest.raises(Unreachable):
        source.fetch(5)
    assert asked == [shell.url, "http://127.0.0.1:2"]


def test_the_screen_fits_the_terminal(busy: Shell) -> None:
    seen = overview(busy)
    for key in ("runs", "coming", "queues", "locks", "events"):
        seen[key] = [*seen[key], *seen[key]] * 20 if seen[key] else [{"job": "default/a", "at": seen["at"]}] * 40
    for width in (60, SIZE[0]):
        for height in (24, 30, 60):
            lines = drawn(draw_to_fit(("http://a:8400", seen), "", width, height), width)
            assert len(lines) <= height
            assert all(len(line) <= width for line in lines)
    wide = drawn(draw_to_fit(("http://a:8400", seen), "", *SIZE))
    assert any("runs  " in line and "next slots of" in line for line in wide), "tables stand side by side"


def test_the_last_overview_stays_while_no_node_answers(busy: Shell) -> None:
    assert drawn(draw_to_fit(None, "", *SIZE)) == ["connecting …"]
    lost = drawn(draw_to_fit(("http://a:8400", overview(busy)), "cannot reach a:8400", *SIZE))
    assert lost[0] == "no new data: cannot reach a:8400; retrying"
    assert lost[1].startswith("peercron  healthy")


def test_the_head_shows_a_missing_leader_and_a_pause(busy: Shell) -> None:
    seen = overview(busy)
    seen["status"] |= {"leader": None, "healthy": False, "paused": True, "notes": ["no leader: n1 reaches only itself"]}
    lines = drawn(draw("http://a:8400", seen, rows=3))
    assert lines[0].startswith("peercron  no leader   leader –")
    assert lines[0].endswith("paused")
    assert "note: no leader: n1 reaches only itself" in lines


def job_list(shell: Shell) -> JobList:
    return JobList(json.loads(shell.node_does(_summaries(shell)))["jobs"])


async def _summaries(shell: Shell) -> bytes:
    async with aiohttp.ClientSession() as session, session.get(f"{shell.url}/v1/overview/jobs") as answer:
        return await answer.read()


def test_keys_select_search_and_act_on_jobs(busy: Shell) -> None:
    for name in ("backup", "clean"):
        busy.ok("job", "add", name, "--every", "1h", "--shell", "true")
    jobs = job_list(busy)
    assert [row["key"] for row in jobs.found] == ["default/backup", "default/clean", "default/report"]
    for key in ("down", "down", "down", "up"):
        jobs.press(key, 20)
    assert jobs.press("l", 20) == ("log", "default/clean")
    assert (jobs.press("r", 20), jobs.note) == (None, "press r again to run clean now")
    assert jobs.press("r", 20) == ("run", "default/clean")
    for key in ("r", "up", "r"):
        assert jobs.press(key, 20) is None, "each r is about another job, so the second does not confirm the first"
    for key in ("/", "r", "e", "x", "backspace", "enter"):
        jobs.press(key, 20)
    assert [row["key"] for row in jobs.found] == ["default/report"]
    assert jobs.press("p", 20) == ("pause", "default/report")
    jobs.press("escape", 20)
    assert len(jobs.found) == 3


@pytest.mark.parametrize(("home", "end"), [(b"[H", b"[F"), (b"OH", b"OF"), (b"[1~", b"[4~"), (b"[7~", b"[8~")])
def test_home_and_end_scroll_a_text_and_select_a_job(busy: Shell, home: bytes, end: bytes) -> None:
    for name in ("one", "two"):
        busy.ok("job", "add", name, "--every", "1h", "--shell", "true")
    jobs = job_list(busy)
    for text, last in (((), len(jobs.rows) - 1), ([f"line {n}" for n in range(99)], 79)):
        jobs.text = text
        for sequence, expected in ((end, last), (home, 0)):
            for key in keys_of(b"\x1b" + sequence):
                jobs.press(key, 20)
            assert (jobs.line if text else jobs.place(), jobs.text) == (expected, text)


@pytest.mark.parametrize("sequence", [b"[C", b"[3~", b"[1;5D", b"OP", b"Op", b"[15~"])
def test_a_special_key_without_a_meaning_is_not_read_as_escape_and_letters(sequence: bytes) -> None:
    assert keys_of(b"a\x1b" + sequence + b"b") == ["a", "b"]


def test_one_job_is_counted_in_the_singular(busy: Shell) -> None:
    jobs = job_list(busy)
    jobs.rows = jobs.rows[:1]
    assert any("1 JOB " in line for line in drawn(draw_jobs(("http://a:8400", overview(busy)), jobs, "", 80, 24), 80))


def test_a_small_terminal_shows_many_jobs(busy: Shell) -> None:
    for n in range(40):
        busy.ok("job", "add", f"job-{n:02}", "--every", "1h", "--shell", "true")
    jobs = job_list(busy)
    jobs.selected = "default/job-30"
    lines = drawn(draw_jobs(("http://a:8400", overview(busy)), jobs, "", 80, 24), 80)
    assert (len(lines), max(map(len, lines)) <= 80) == (24, True)
    assert sum("job-" in line for line in lines) >= 18
    assert any("job-30" in line for line in lines)
    jobs.text = [f"line {n}" for n in range(99)]
    jobs.press("pagedown", 20)
    assert "line 20" in drawn(draw_jobs(("http://a:8400", overview(busy)), jobs, "", 80, 24), 80)


@contextmanager
def terminal(url: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """Start `peercron top` on a new terminal. Yield the process and the end of the terminal that the test uses."""
    ours, its = pty.openpty()
    fcntl.ioctl(its, termios.TIOCSWINSZ, struct.pack("HHHH", SIZE[1], SIZE[0], 0, 0))
    environ = {**os.environ, "PEERCRON_ADDR": url, "TERM": "xterm-256color"}
    for name in ("NO_COLOR", "COLUMNS", "LINES"):  # these variables would change the screen
        environ.pop(name, None)
    command = [sys.executable, "-m", "peercron", "top", "--every", "100ms"]
    with subprocess.Popen(command, stdin=its, stdout=its, stderr=its, env=environ, cwd=ROOT) as process:
        os.close(its)
        try:
            yield process, ours
        finally:
            process.kill()
            os.close(ours)


def until(end: int, wanted: bytes) -> None:
    """Read the screen until `wanted` appears."""
    seen = b""
    for _ in range(READS_MAX):
        if wanted in seen:
            return
        assert select.select([end], [], [], SEEN_S)[0], seen
        seen += os.read(end, 65_536)
    pytest.fail(f"{wanted!r} is not among {seen!r}")


@pytest.mark.processes
@pytest.mark.parametrize("how", ["q", "Ctrl-C"])
def test_a_live_screen_is_updated_until_it_is_quit(busy: Shell, how: str) -> None:
    with terminal(busy.url) as (process, end):
        until(end, b"report")
        os.write(end, b"/\t")  # begin to type a search, and switch from the jobs to the overview
        busy.ok("queue", "put", "letters", "1")
        until(end, b"letters")
        if how == "q":
            os.write(end, b"xyq")
        else:
            process.send_signal(signal.SIGINT)
        until(end, b"\x1b[?1049l")
        assert process.wait(SEEN_S) == 0


@pytest.mark.processes
def test_without_jobs_no_key_begins_a_hidden_search(shell: Shell) -> None:
    with terminal(shell.url) as (process, end):
        until(end, b"n1")
        os.write(end, b"/")
        shell.ok("queue", "put", "letters", "1")
        until(end, b"letters")
        os.write(end, b"q")
        until(end, b"\x1b[?1049l")
        assert process.wait(SEEN_S) == 0


@pytest.mark.processes
def test_a_special_key_without_a_meaning_does_not_end_the_screen(shell: Shell) -> None:
    with terminal(shell.url) as (process, end):
        until(end, b"n1")
        os.write(end, b"\x1b[C")
        for name in ("letters", "parcels"):  # the key is read before the second update
            shell.ok("queue", "put", name, "1")
            until(end, name.encode())
        assert process.poll() is None


def test_the_name_of_the_overview_is_that_of_the_cluster(shell: Shell) -> None:
    assert shell.ok("top", "-o", "name") == shell.json("status")["cluster"] + "\n"


def until_shown(end: int, stream: pyte.ByteStream, wanted: str) -> None:
    """Feed the terminal until it shows `wanted`."""
    for _ in range(READS_MAX):
        if any(wanted in line for line in stream.listener.display):
            return
        assert select.select([end], [], [], SEEN_S)[0], stream.listener.display
        stream.feed(os.read(end, 65_536))
    pytest.fail(f"{wanted!r} is not among {stream.listener.display}")


@pytest.mark.processes
def test_a_live_screen_shows_its_keys_and_the_colors_of_an_output(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    output = "\x1b]0;title\x07\x1b[2J10 %\r\x1b[31mred\x1b[K\nstill\x1b(B\x1b[m \x1b[8m[/plain]\x07\x9b\n"
    shell.node_does(shell.node.finish_attempt(shell.json("job", "run", "a")["id"], output, 1))
    screen = pyte.Screen(*SIZE)
    stream = pyte.ByteStream(screen)
    with terminal(shell.url) as (_, end):
        until_shown(end, stream, "? keys")
        os.write(end, b"?")
        until_shown(end, stream, "pause or resume the job")
        os.write(end, b"ql")
        until_shown(end, stream, "q back")
    assert [line.rstrip() for line in screen.display[4:6]] == ["red", "still [/plain]"]
    assert [screen.buffer[row][column].fg for row, column in ((4, 0), (5, 0), (5, 7))] == ["red", "red", "default"]
    assert screen.title == ""


def test_a_question_mark_is_a_letter_in_a_search_and_shows_the_keys_elsewhere(busy: Shell) -> None:
    view = View(job_list(busy))
    for key in ("/", "?", "q", "enter"):
        view.press(key, 20)
    assert (view.jobs.search, view.shows_keys, view.is_closed) == ("?q", False, False)
    for key in ("tab", "?"):
        view.press(key, 20)
    assert view.shows_keys


@pytest.mark.parametrize("width", [60, 80])
def test_long_names_stay_whole_and_the_head_is_one_line(busy: Shell, width: int) -> None:
    names = [f"billing-europe/reconcile-ledger-with-payment-provider-{n:02}" for n in range(12)]
    jobs, seen = job_list(busy), overview(busy)
    jobs.rows, jobs.selected = [{**jobs.rows[0], "key": name} for name in names], names[-1]
    seen["status"] |= {"cluster": "production-europe-west", "leader": "scheduler-01", "paused": True}
    lines = drawn(draw_jobs(("http://a:8400", seen), jobs, "", width, 24), width)
    assert (lines[0].endswith("paused"), lines[1], lines[-1].endswith("? keys  q quit")) == (True, "", True)
    assert len(lines) <= 24
    assert any(line.startswith(names[-1]) for line in lines)
    assert all(line.split()[0] in names for line in lines if line.startswith("billing"))


def test_random_output_shows_the_text_that_a_log_shows_and_no_control_character() -> None:
    sequences = [
        "\x1b[31m",
        "\x1b[m",
        "\x1b[38:5m",
        "\x1b[38;2;999m",
        "\x1b[48:2::1:2:3m",
        "\x1b[K",
        "\x1b[2J",
        "\x1b[A",
    ]
    pieces = [*sequences, "\x1b]0;t\x07", "\x1b", "\x1b[", "\r", "\b", "\t", "\0", "\x9b", "ab", "12", " ", "日本"]
    console, rng = Console(width=500), random.Random(1)
    for _ in range(300):
        line = "".join(rng.choices(pieces, k=12))
        rows = [row.plain for row in output_rows([line], console)]
        assert " ".join(rows).split() == shown_line(line).split(), line
        assert "".join(rows).isprintable(), line


def test_a_low_terminal_gives_up_groups_of_workers_and_keeps_the_events(busy: Shell) -> None:
    seen = overview(busy)
    counts = {"total": 2, "online": 2, "lost": 0, "stopped": 0, "drained": 0}
    groups = [{"name": f"group-{n}", "running": 0, "versions": {}, **counts} for n in range(4)]
    seen["status"]["workers"] = {"counts": counts, "groups": groups, "group_count": 4}
    for height, shown in ((22, 0), (24, 2), (40, 4)):
        lines = drawn(draw_to_fit(("http://a:8400", seen), "", 80, height), 80)
        assert (len(lines) <= height, sum(line.startswith("group-") for line in lines)) == (True, shown)
        assert any(line.startswith("workers  2 of 2 online") for line in lines)


@pytest.mark.parametrize("size", [(120, 40), (80, 40), (80, 24), (60, 20)])
def test_problems_fit_the_screen_and_the_selected_job_has_its_error_line_and_its_repair(shell: Shell, size) -> None:
    for name in "abcdef":
        shell.ok("job", "add", name, "--shell", "true")
        run_id = shell.json("job", "run", name)["id"]
        shell.node_does(shell.node.finish_attempt(run_id, f"fatal: no {name}\ncleaning up", 1))
    (width, height), latest = size, ("http://a:8400", overview(shell))
    problems = fetch_problems(Connection((shell.url,), 10))
    without, lines = (drawn(draw_to_fit(latest, "", *size, each), width) for each in (None, problems))
    assert len(lines) <= max(height, len(without))
    assert height < 40 or "a failed: exit code 1: fatal: no a" in lines
    jobs = job_list(shell)
    jobs.selected = "default/f"
    lines = drawn(draw_jobs(latest, jobs, "", *size, problems), width)
    assert ("needs attention" in lines[0], lines[-2].strip()) == (True, f"→ peercron run retry {run_id}")
    assert width < 80 or any("fatal: no f" in line for line in lines)


def test_problems_get_the_lines_that_empty_tables_do_not_use(shell: Shell) -> None:
    seen = overview(shell)
    seen["status"]["members"] *= 3
    seen["status"]["notes"] = ["a note of two lines " * 5]
    shell.ok("job", "add", "a", "--shell", "true")
    shell.node_does(shell.node.finish_attempt(shell.json("job", "run", "a")["id"], "fatal: no a", 1))
    seen["events"] = overview(shell)["events"] * 20
    problems: Any = fetch_problems(Connection((shell.url,), 10))
    problems["problems"][0]["repair"]["note"] = "a long repair " * 4 + "ends here"
    lines = drawn(draw_to_fit(("http://a:8400", seen), "", 80, 24, problems), 80)
    assert "a failed: exit code 1: fatal: no a" in lines
    assert any(line.endswith("ends here") for line in lines)
    assert len(lines) <= 24
    problems["problems"] *= 20
    seen["status"]["notes"] *= 2
    for width in (80, 120):
        for height in range(23, 40):
            assert len(drawn(draw_to_fit(("http://a:8400", seen), "timeout", width, height, problems), width)) <= height


@pytest.mark.parametrize("size", [(120, 40), (80, 24), (60, 10)])
def test_the_list_of_jobs_says_why_the_cluster_is_degraded(shell: Shell, size: tuple[int, int]) -> None:
    async def lose_a_worker() -> None:
        add_fleet(shell.node.state, 2)
        lose(shell.node.state, [0])

    shell.node_does(lose_a_worker())
    for number in range(12):
        shell.ok("job", "add", f"job-{number}", "--shell", "true")
    shell.node_does(shell.node.finish_attempt(shell.json("job", "run", "job-3")["id"], "fatal: no disk", 1))
    (width, height), latest = size, ("http://a:8400", overview(shell))
    problems = fetch_problems(Connection((shell.url,), 10))
    lines = drawn(draw_jobs(latest, job_list(shell), "", *size, problems), width)
    assert len(lines) <= height
    assert lines[1].startswith("web has lost workers: 1 of 2 workers is lost")
    assert height < 24 or lines[2] == "  → peercron worker list --group web --state lost"
    assert sum("job-3" in line for line in lines) == 1


def test_a_long_event_cuts_nothing_in_a_pipe(busy: Shell) -> None:
    name = "nightly-" + "x" * 50
    busy.ok("job", "add", name, "--every", "1h", "--shell", "true")
    busy.ok("lock", "acquire", name, "--owner", "o" * 60)
    printed = busy.ok("top", "--once", COLUMNS="120")
    assert "o" * 60 in printed
    assert "…" not in printed


def test_waiting_runs_are_listed_with_their_reasons(shell: Shell) -> None:
    shell.ok("job", "add", "far", "--node", "nowhere", "--overlap", "queue_all", "--shell", "true")
    first, _ = (shell.json("job", "run", "far") for _ in range(2))
    output = shell.ok("top")
    rows = [line for line in output.splitlines() if line.split()[:3] == ["far", "–", "queued"]]
    assert ("runs  2, 2 of them waiting" in output, len(rows), first["id"] in "".join(rows[1:])) == (True, 2, True)
    of_old_node = overview(shell)
    del of_old_node["queued"], of_old_node["counts"]["queued"]
    assert "runs  2, 1 of them waiting" in "".join(drawn(draw("n1", of_old_node, rows=5)))


@pytest.mark.parametrize("width", [80, 100, 110, 160])
def test_both_screens_say_why_work_waits(shell: Shell, tmp_path: Path, width: int) -> None:
    shell.ok("pool", "set", "slow", "0")
    jobs_toml = '[jobs.mail]\nshell = "true"\npool = "slow"\n[jobs.sync]\nshell = "true"\nqueue = "sync"\n'
    (file := tmp_path / "jobs.toml").write_text(jobs_toml)
    shell.ok("apply", "-f", str(file))
    shell.ok("job", "run", "mail")
    shell.ok("queue", "put", "sync", "1", "--group", "ann", "--delay", "1h")
    shell.ok("queue", "put", "sync", "2", "--group", "ann")
    assert "ann" in shell.ok("queue", "peek", "sync")
    latest = ("a:1", overview(shell))
    assert "pool slow #1" in "".join(drawn(draw_to_fit(latest, "", width, 40), width))
    jobs = JobList(rows=OverviewSource(Options(given_addresses=(shell.url,))).fetch_jobs())
    first = "".join(drawn(draw_jobs(latest, jobs, "", width, 40), width))
    assert "1 waits for pool slow" in first
    assert "1 waits behind group 'ann', next in ≥ " in first
