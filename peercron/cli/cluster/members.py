"""peercron member: list, add, remove and drain the members of the cluster, and transfer leadership."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Final

import click

from peercron.cli.administration.completion import named
from peercron.cli.cluster import handover
from peercron.cli.options import Options, can_ask, common, confirm, options_of, yes_option
from peercron.cli.output import Column, Row, print_line, print_message, print_record, print_rows, short_duration
from peercron.cli.service_steps import print_steps
from peercron.errors import PeercronError, Refused
from peercron.formats.api import routes
from peercron.formats.api.routes import checked_name
from peercron.system.service_steps import JOIN, JOIN_ANEW
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.members import MemberView

#: Pause between two questions of `drain --wait`.
DRAIN_POLL_S: Final = 0.5


def _text(value: str | float | None, unit: str = "", *, signed: bool = False) -> str:
    if value is None or value == "":
        return "–"
    if isinstance(value, float):
        return f"{value:.1f}{unit}"
    return f"{value:+}{unit}" if signed else f"{value}{unit}"


def _state(row: MemberView) -> str:
    state = str(row.get("state") or "–")
    if silent_ms := row.get("silent_ms"):
        state = f"{state} for {short_duration(silent_ms)}"
    is_suspect = row.get("suspect") and row.get("state") != "unreachable"
    marks = {"drained": row.get("drained"), "stopping": row.get("stopping"), "suspect": is_suspect}
    return ", ".join([state, *(mark for mark, is_set in marks.items() if is_set)])


def _disk(row: MemberView) -> str:
    """Return the used share of the member's disk, rounded up as `df` does."""
    used, free = row.get("disk_used_bytes", 0), row.get("disk_free_bytes", 0)
    return f"{-(-100 * used // (used + free))}%" if used + free else "–"


def running_text(row: Row) -> str:
    """Return the number of live attempts of a member, a worker or a group."""
    disconnected = row.get("disconnected")
    return _text(row.get("running")) + (f" ({disconnected} disconnected)" if disconnected else "")


#: Columns of `member list`. `peercron status` also uses them, and `peercron top` uses some of them.
COLUMNS: tuple[Column[MemberView], ...] = (
    Column("NODE", lambda row: _text(row["name"])),
    Column("ADDRESS", lambda row: _text(row["address"]), priority=2),
    Column("HTTP", lambda row: _text(row.get("http")), wide=True),
    Column("DC", lambda row: _text(row.get("dc")), priority=5),
    Column("ROLE", lambda row: _text(row["role"]), priority=1),
    Column("STATE", _state),
    Column("APPLIED", lambda row: _text(row.get("applied")), priority=6),
    Column("BEHIND", lambda row: _text(row.get("behind")), priority=1),
    Column("RTT", lambda row: _text(row.get("rtt_ms"), " ms"), priority=4),
    Column("CLOCK", lambda row: _text(row.get("clock_ms"), " ms", signed=True), priority=4),
    Column("RUNNING", running_text, priority=1),
    Column("DISK", _disk, wide=True),
    Column("VERSION", lambda row: _text(row.get("version")), priority=3),
    Column("LEVEL", lambda row: _text(row.get("level")), wide=True),
)


@click.group()
def member() -> None:
    """Add, remove and drain members; transfer leadership."""


@member.command("list")
@common()
def list_members() -> None:
    """List all members and invitations.

    BEHIND is the number of log entries that a member has not received yet.
    """
    options = options_of()
    listed = options.get(routes.LIST_MEMBERS)
    print_rows(options, listed["members"], COLUMNS)


@member.command(
    epilog="""\b
Examples:
  peercron member add d:7400
  peercron member add w:7400 --role witness --name w"""
)
@click.argument("address", metavar="HOST[:PORT]")
@click.option(
    "--role", type=click.Choice(["voter", "witness"]), help="A witness votes, but runs no jobs.  [default: voter]"
)
@click.option("--name", help="Name of the new member.  [default: the name in the node's own settings]")
@common()
def add(address: str, role: str | None, name: str | None) -> None:
    """Invite a node, and print the command that starts it.

    The other members reach the node at HOST, by default on port 7400.
    """
    from peercron.formats.api import members as api
    from peercron.system.net.address import PEER_PORT, with_port

    options = options_of()
    row = options.call(
        api.ADD, api.InviteBody(with_port(address, PEER_PORT), "witness" if role == "witness" else "voter", name or "")
    )
    if not options.for_people:
        print_record(options, row, (), name="address")
    elif "command" in row:
        print_message(options, f"{row['address']} is invited as {row['role']}. Start the node there:\n")
        print_message(options, f"  {row['command']}")
        print_steps(options, JOIN)
    else:
        print_message(options, f"{row['address']} is already member {row['name']}: {row['role']}, {row['state']}")


@member.command()
@named("name")
@yes_option
@common()
def remove(name: str, yes: bool) -> None:
    """Remove a member, or withdraw an invitation. NAME may also be an id or an address.

    The member first hands over the outputs and the history that only it has. If it cannot, the command asks, and a
    script needs --yes. Then the node stops, and other nodes take over its runs. A leader first hands on its leadership.
    """
    from peercron.formats.api import members as api
    from peercron.formats.api.endpoint import NoQuery

    options, word = options_of(), checked_name("member", name)
    left = handover.ask(options, word)
    is_copying = left is not None and left["state"] == "copying"
    if left is None or left["state"] == "done":
        confirm(f"remove {name} from the cluster?", yes=yes)
    elif is_copying:
        confirm(f"{left['detail']}; it will hand these over first\nremove {name} from the cluster?", yes=yes)
    else:
        _confirm_loss(name, left["detail"], yes=yes)
    with ExitStack() as undo:
        if left and is_copying:
            undo.enter_context(_drained(options, left["name"]))
            left = handover.wait(options, word, left)
            if left["state"] != "done":
                _confirm_loss(name, f"the handover has stopped: {left['detail']}", yes=yes)
        answer = options.call(api.REMOVE, NoQuery(), {"name": word})
    if left is not None and left["state"] != "done":
        print_line(f"warning: {left['detail']}; these stay in its data directory, and the cluster lacks them", err=True)
    if not options.for_people:
        print_record(options, answer, (), name="removed" if "removed" in answer else "uninvited")
    elif "removed" in answer:
        text = f"member {answer['removed']} removed; to join again, it must start with --join and an empty --data-dir"
        print_message(options, text)
        print_steps(options, JOIN_ANEW)
    else:
        print_message(options, f"the invitation of {answer['uninvited']} is withdrawn")


def _confirm_loss(name: str, detail: str, *, yes: bool) -> None:
    """Go on only if a person has accepted that the cluster loses what this member has not handed over."""
    loss = f"{detail}; the cluster would lose these"
    if not yes and not can_ask():
        raise click.UsageError(f"{name} is not removed: {loss}; to remove it all the same, add --yes")
    confirm(f"{loss}\nremove {name} all the same?", yes=yes)


@contextmanager
def _drained(options: Options, name: str) -> Iterator[None]:
    """Drain a member, so that it gets no new outputs. Undo that if the block, which removes the member, fails."""
    from peercron.formats.api import members as api
    from peercron.formats.api.endpoint import NoQuery

    listed = options.get(routes.LIST_MEMBERS)
    if any(row["name"] == name and row.get("drained") for row in listed["members"]):
        yield
        return
    options.call(api.DRAIN, NoQuery(), {"name": name})
    try:
        yield
    except BaseException:
        try:
            options.call(api.UNDRAIN, NoQuery(), {"name": name})
        except PeercronError:
            print_line(f"warning: {name} may still be drained; if it stays: peercron member undrain {name}", err=True)
        raise


@member.command()
@named("name", required=False)
@common()
def transfer(name: str | None) -> None:
    """Transfer leadership to NAME. Without NAME, another voter with an up-to-date log is chosen."""
    from peercron.formats.api import members as api

    options = options_of()
    answer = options.call(api.TRANSFER, api.TransferBody(name or None))
    if not options.for_people:
        print_record(options, answer, (), name="leader")
    print_message(options, f"{answer['leader']} is the leader")


@member.command()
@named("name")
@click.option(
    "--wait", is_flag=True, help="Wait until the member has no active runs, and others have its outputs and history."
)
@common()
def drain(name: str, wait: bool) -> None:
    """Start no new runs on a member. Its active runs continue. `undrain` allows new runs again."""
    _change(options_of(), name, is_drained=True, wait=wait)


@member.command()
@named("name")
@common()
def undrain(name: str) -> None:
    """Let a drained member get new runs again."""
    _change(options_of(), name, is_drained=False)


@member.command("confirm-down")
@named("name")
@yes_option
@common()
def confirm_down(name: str, yes: bool) -> None:
    """Confirm that a member's host is off. Its disconnected attempts then move at once.

    Make sure first: a host that is only cut off still runs them. Each run is then alive twice, and each of its locks
    has two holders. Refused while the member's session is open.
    """
    from peercron.formats.api import members as api
    from peercron.formats.api.endpoint import NoQuery

    options, parameters = options_of(), {"name": checked_name("member", name)}
    confirm_host_is_off(name, yes=yes)
    answer = options.call(api.CONFIRM_DOWN, NoQuery(), parameters)
    if not options.for_people:
        print_record(options, answer, (), name="name")
    print_message(options, f"{answer['name']} is confirmed down: {counted(answer['lost'], 'attempt')} lost")


def confirm_host_is_off(name: str, *, yes: bool) -> None:
    cost = f"if {name} is only cut off, its runs will be alive twice, and their locks will have two holders"
    confirm(f"{cost}\nis the host of {name} really off?", yes=yes)


def _change(options: Options, name: str, *, is_drained: bool, wait: bool = False) -> None:
    from peercron.formats.api import members as api
    from peercron.formats.api.endpoint import NoQuery

    row = options.call(api.DRAIN if is_drained else api.UNDRAIN, NoQuery(), {"name": checked_name("member", name)})
    running, result = row.get("running"), "is drained and gets no new runs" if is_drained else "gets new runs again"
    print_message(options, f"{row['name']} {result}" + (f"; runs still active: {running}" if running else ""))
    if wait and running:
        row = _wait_until_idle(options, row)
        print_message(options, f"{row['name']} has no active runs")
    if wait and (left := handover.ask(options, row["name"])) is not None:
        left = handover.wait(options, row["name"], left)
        if left["state"] == "done":
            print_message(options, f"{row['name']} has nothing that other members lack")
        else:
            print_line(f"warning: {left['detail']}; keep its data directory", err=True)
    if not options.for_people:
        print_record(options, row, (), name="name")


def _wait_until_idle(options: Options, row: MemberView) -> MemberView:
    """Return the row of a drained member when it has no live attempt. Raises Refused if its drain ends first."""
    was_online = True
    while row.get("running"):
        is_online = row.get("session_open", row.get("open", True))
        if was_online and not is_online:
            why = f"{row['name']} is offline, so its runs count as active until it returns or their lost_after passes"
            print_line(f"waiting: {why}; if its host is off: peercron member confirm-down {row['name']}", err=True)
        was_online = is_online
        time.sleep(DRAIN_POLL_S)  # noqa: TID251 - the command line has no event loop
        listed = options.get(routes.LIST_MEMBERS)
        found = next((each for each in listed["members"] if each["id"] == row["id"]), None)
        if found is None or not found.get("drained"):
            raise Refused("conflict", f"the wait for {row['name']} has ended early: it was undrained or removed")
        row = found
    return row
