"""On a terminal, no line of a command is wider than the terminal, and every name is whole. `pyte` is the terminal."""

from __future__ import annotations

import pty
import re
import shlex
import termios
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

import click
import pyte
import pytest

from peercron.cli.root import cli
from peercron.core.commands.members import OpenSession
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import MemberInfo
from tests.cli.conftest import Shell

JOB = "billing-europe/reconcile-ledger-with-payment-provider"
STEP = "billing-europe/mail-the-differences-to-accounting"
NODE = "scheduler-frankfurt-availability-zone-b-01"
NAME = "a-rather-long-name-that-a-team-has-chosen-with-care"
KEY = "請求書/支払い済みの最後の番号と日付と担当者"
SCHEDULE = "*/30 6-18 * * MON-FRI"
ERROR = "FATAL: 接続できません password authentication failed for user billing on the primary database"
SINCE = "--since 2027-01-14"
#: Each command, and the names that it must show.
COMMANDS = {
    "status": [NODE],
    "member list": [NODE],
    "doctor": [JOB],
    "top --once": [JOB, NODE, NAME],
    f"report {SINCE}": [JOB, *ERROR.split()],
    "job list": [JOB, STEP, SCHEDULE],
    f"job show {JOB}": [JOB],
    f"job explain {STEP}": [JOB],
    f"job explain {JOB} --at 02:00": [],
    f"job next {JOB}": [],
    "job next": [JOB],
    f"job runs {JOB}": [JOB],
    f"job history {JOB}": [],
    f"job revisions {JOB}": [],
    f"job revisions {JOB} 1": [],
    "job simulate --cluster --from 2027-01-15T17:00:00Z --days 0.05": [JOB, STEP],
    "run list": [JOB, "{run}"],
    f"run list {SINCE}": [JOB, "{run}", *ERROR.split()],
    "run show {run}": [JOB, *ERROR.split()],
    "run shards {run}": [],
    "flow list": [JOB],
    "backfill list": [],
    f"flow show {JOB}": [JOB, STEP],
    "alert list": [JOB, *ERROR.split()],
    "channel list": [NAME],
    "calendar list": [NAME],
    "pool list": [NAME],
    "namespace list": [NAME],
    "secret list": [NAME],
    "lock list": [NAME, NODE],
    f"lock show {NAME}": [NAME, NODE],
    "queue list": [NAME],
    f"queue peek {NAME}": [],
    "snapshot list": [],
    "state list": [KEY],
    "token list": [],
    "worker list": [],
    "events": [JOB],
    "config show --origin": [],
    f"job show {NAME}": [NAME],
}


def on_terminal(url, command, width, **environ):
    """Run a command whose stdout and stderr are a pseudo-terminal, and return all that it writes."""
    ours, its = pty.openpty()
    termios.tcsetwinsize(its, (24, width))

    def read():
        written = b""
        with suppress(OSError), open(ours, "rb", buffering=0) as source:  # EIO: the other end is closed
            while piece := source.read(65_536):
                written += piece
        return written.decode()

    with ThreadPoolExecutor(1) as pool:
        reading = pool.submit(read)
        with open(its, "w", encoding="utf-8") as terminal, pytest.MonkeyPatch.context() as patch:
            for name in ("NO_COLOR", "FORCE_COLOR", "COLUMNS", "LINES"):
                patch.delenv(name, raising=False)
            for name, value in {"PEERCRON_ADDR": url, "TERM": "xterm", "PAGER": "no-pager", **environ}.items():
                patch.setenv(name, value)
            for stream in ("stdout", "__stdout__", "stderr"):
                patch.setattr(f"sys.{stream}", terminal)
            with suppress(SystemExit):
                cli.main(shlex.split(command), "peercron")
        return reading.result()


def without_colors(written):
    return re.sub(r"\x1b\[[0-9;]*m", "", written).replace("\r\n", "\n")


def faults(written, width, names):
    """Return the lines that the terminal wraps, the names that are not whole, and escapes that are shown as text."""
    screen = pyte.Screen(width, 2)
    stream, found = pyte.Stream(screen), []
    for line in without_colors(written).splitlines():
        if not line.isascii() or len(line) > width:
            stream.feed(f"\x1b[H{line}")
            found += [f"wraps: {line}"] * screen.cursor.y
    return found + [f"lacks {name}" for name in names if name not in written] + re.findall(r"\\x1b.*", written)


@pytest.fixture
def run_id(shell: Shell, monkeypatch):
    """Give everything a long name, and return the id of a run that has failed with a colored error."""
    shell.ok("job", "add", JOB, "--schedule", SCHEDULE, "--tz", "Europe/Berlin", "--shell", "echo word; " * 12)
    shell.ok("job", "add", STEP, "--after", JOB, "--shell", "true")
    run = shell.json("job", "run", JOB)["id"]
    shell.node_does(shell.node.finish_attempt(run, f"10 %\r\x1b[K\x1b[31m{ERROR}\x1b(B\x1b[m\n", 1))
    member = MemberInfo("id-n2", NODE, "127.0.0.1:1", "", "frankfurt", level=LEVEL)
    shell.node_does(shell.node.do(OpenSession(member, 1)))
    members = [row | {"state": "follower"} for row in shell.json("member", "list")]
    status = shell.json("status") | {"members": members, "notes": [f"{NODE} is silent; " * 3]}
    monkeypatch.setattr(shell.node, "status", lambda: status)
    shell.ok("channel", "set", NAME, "command", "cat >> alerts; " * 5)
    shell.ok("calendar", "set", NAME, "-", stdin="2027-12-24\n2027-12-25\n2027-12-26\n2027-12-31\n")
    shell.ok("pool", "set", NAME, "2")
    shell.ok("namespace", "set", NAME, "--workers", NODE, "--pool", NAME, "--allow", f"{NODE}=jobs+data")
    shell.node.settings = replace(shell.node.settings, secret=b"s" * 32)
    shell.ok("secret", "set", NAME, stdin="hunter2")
    shell.ok("lock", "acquire", NAME, "--owner", NODE)
    shell.ok("queue", "put", NAME, "荷物" * 60)
    shell.ok("state", "put", KEY, "1")
    return run


def test_every_command_fits_80_columns(shell: Shell, run_id):
    found = {}
    for command, names in COMMANDS.items():
        written = on_terminal(shell.url, command.format(run=run_id), 80)
        assert "Usage:" not in written, written
        found[command] = faults(written, 80, [name.format(run=run_id) for name in names])
    assert {command: each for command, each in found.items() if each} == {}


@pytest.mark.parametrize("width", [60, 80, 120])
@pytest.mark.parametrize("no_color", ["", "1"])
def test_every_command_fits_other_terminals(shell: Shell, run_id, width, no_color):
    for command, names in COMMANDS.items():
        written = on_terminal(shell.url, command.format(run=run_id), width, NO_COLOR=no_color)
        # A word that is wider than the terminal is left to the terminal to wrap.
        found = faults(written, width, [name.format(run=run_id) for name in names])
        assert [fault for fault in found if not re.fullmatch(r"wraps: \S+", fault)] == [], command
        assert not (no_color and re.search(r"[\[;][34][0-8][;m]", written)), command


def lists(group: click.Group, path: str = "") -> Iterator[str]:
    context = click.Context(group)
    for name in group.list_commands(context):
        if name == "list":
            yield f"{path}{name}"
        elif isinstance(command := group.get_command(context, name), click.Group):
            yield from lists(command, f"{path}{name} ")


def test_every_list_is_among_the_commands():
    assert {*lists(cli)} - {*COMMANDS} == set()


def test_job_list_drops_the_kind_and_says_so_only_where_it_must(shell: Shell):
    shell.ok("job", "add", "billing/charge-cards-eu", "--schedule", SCHEDULE, "--tz", "Asia/Tokyo", "--shell", ":")
    titles, row, note = without_colors(on_terminal(shell.url, "job list", 80)).splitlines()
    assert titles.split()[:4] == ["NAME", "SCHEDULE", "NEXT", "LAST"]
    assert f"{SCHEDULE}  Asia/Tokyo" in row
    assert note.startswith("-o wide has the rest: KIND")
    titles, _ = without_colors(on_terminal(shell.url, "job list", 120)).splitlines()
    assert "KIND" in titles
    wide = on_terminal(shell.url, "job list -o wide --color never", 80)
    assert without_colors(wide) == shell.ok("job", "list", "-o", "wide")
    assert shell.ok("job", "list", COLUMNS="40") == shell.ok("job", "list", COLUMNS="200")


def test_a_later_page_with_longer_names_repeats_the_titles(shell: Shell, monkeypatch):
    for name in ("a", "b", JOB):
        shell.ok("job", "add", name, "--shell", "true")
    monkeypatch.setattr("peercron.cli.pagination.PAGE", 1)
    lines = without_colors(on_terminal(shell.url, "job list", 80)).splitlines()
    assert [line.split()[0] for line in lines] == ["NAME", "a", "b", "NAME", JOB, "-o"]


@pytest.mark.processes
def test_every_command_fits_with_150_jobs_and_workers(tmp_path):
    from tests.dashboard.scene import scene_in

    with scene_in(tmp_path, members=3) as scene:
        jobs = [row["key"] for row in scene.request("GET", "/v1/jobs?limit=1000")["jobs"]]
        runs = {key: scene.request("GET", f"/v1/runs?job={key}&limit=1")["runs"] for key in jobs if "-eu" in key}
        (rolling,) = scene.request("GET", "/v1/runs?job=infra/patch-openssl&limit=1")["runs"]
        workers = [row["name"] for row in scene.request("GET", "/v1/workers")["workers"]]
        failing = ["billing/charge-cards", "infra/backup-postgres-eu", "etl/fx-rates"]
        commands = {command: [] for command in lists(cli)} | {
            "job list": [name.removeprefix("default/") for name in jobs],
            "worker list --all": workers,
            f"worker show {workers[0]}": workers[:1],
            "report": failing,
            "doctor": failing,
            "alert list": failing,
            "run list --since 24h --state failed,lost": failing,
            "flow show etl/fx-rates": ["etl/refresh-dashboards"],
            "job explain infra/patch-openssl": [],
            f"run shards {rolling['id']}": [],
            f"run show {rolling['id']}": [],
            "logs grep FATAL": [],
            "status": [],
            "top --once": [],
            "health": [],
            "events": [],
            "queue peek shop/order-mails": [],
            **{f"run show {run['id']}": [key] for key, found in runs.items() for run in found},
        }
        for width in (60, 80, 120):
            for command, names in commands.items():
                written = on_terminal(scene.url, command, width, PEERCRON_TOKEN=scene.token)
                assert "Usage:" not in written, written
                assert faults(written, width, names) == [], (command, width)
