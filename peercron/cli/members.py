"""peercron member: list, add, remove and drain the members of the cluster, and transfer leadership."""

from __future__ import annotations

from typing import Any

import click

from peercron.cli.completion import named
from peercron.cli.options import Options, common, confirm, options_of, yes_option
from peercron.cli.output import Column, Row, print_message, print_record, print_rows, short_duration
from peercron.cli.route_paths import resource_path


def _value(key: str, unit: str = "", *, signed: bool = False) -> Any:
    def text(row: Row) -> str:
        value = row.get(key)
        if value is None or value == "":
            return "–"
        if isinstance(value, float):
            return f"{value:.1f}{unit}"
        return f"{value:+}{unit}" if signed else f"{value}{unit}"

    return text


def _state(row: Row) -> str:
    state = str(row.get("state") or "–")
    if row.get("silent_ms"):
        state = f"{state} for {short_duration(row['silent_ms'])}"
    return f"{state}, drained" if row.get("drained") else state


#: Columns of `member list`. `peercron status` also uses them, and `peercron top` uses some of them.
COLUMNS = (
    Column("NODE", _value("name")),
    Column("ADDRESS", _value("address")),
    Column("HTTP", _value("http"), wide=True),
    Column("DC", _value("dc")),
    Column("ROLE", _value("role")),
    Column("STATE", _state),
    Column("APPLIED", _value("applied")),
    Column("BEHIND", _value("behind")),
    Column("RTT", _value("rtt_ms", " ms")),
    Column("CLOCK", _value("clock_ms", " ms", signed=True)),
    Column("RUNNING", _value("running")),
    Column("VERSION", _value("version")),
    Column("LEVEL", _value("level"), wide=True),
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
    print_rows(options, options.get("/v1/members")["members"], COLUMNS)


@member.command(
    epilog="""\b
Examples:
  peercron member add d:7400
  peercron member add w:7400 --role witness --name w"""
)
@click.argument("address", metavar="HOST:PORT")
@click.option(
    "--role", type=click.Choice(["voter", "witness"]), help="A witness votes, but runs no jobs.  [default: voter]"
)
@click.option("--name", help="Name of the new member.  [default: the name in the node's own settings]")
@common()
def add(address: str, role: str | None, name: str | None) -> None:
    """Invite a node, and print the command that starts it.

    HOST:PORT is the address at which the other members reach the node.
    """
    options = options_of()
    body = {"address": address} | ({"role": role} if role else {}) | ({"name": name} if name else {})
    row = options.post("/v1/members", body)
    if not options.for_people:
        print_record(options, row, (), name="address")
    elif row["state"] == "invited":
        print_message(options, f"{row['address']} is invited as {row['role']}. Start the node there:\n")
        print_message(options, f"  {row['command']}")
    else:
        print_message(options, f"{row['address']} is already member {row['name']}: {row['role']}, {row['state']}")


@member.command()
@named("name")
@yes_option
@common()
def remove(name: str, yes: bool) -> None:
    """Remove a member, or withdraw an invitation. NAME may also be an id or an address.

    The node stops, and other nodes take over its runs. A leader first transfers its leadership.
    """
    options = options_of()
    confirm(f"remove {name} from the cluster?", yes=yes)
    answer = options.connection().request("DELETE", resource_path("members", name)).json
    if not options.for_people:
        print_record(options, answer, (), name="removed" if "removed" in answer else "uninvited")
    elif "removed" in answer:
        text = f"member {answer['removed']} removed; to join again, it must start with --join and an empty --data-dir"
        print_message(options, text)
    else:
        print_message(options, f"the invitation of {answer['uninvited']} is withdrawn")


@member.command()
@named("name", required=False)
@common()
def transfer(name: str | None) -> None:
    """Transfer leadership to NAME. Without NAME, another voter with an up-to-date log is chosen."""
    options = options_of()
    answer = options.post("/v1/leader:transfer", {"to": name} if name else None)
    if not options.for_people:
        print_record(options, answer, (), name="leader")
    print_message(options, f"{answer['leader']} is the leader")


@member.command()
@named("name")
@common()
def drain(name: str) -> None:
    """Start no new runs on a member. Its active runs continue. `undrain` allows new runs again."""
    _change(options_of(), name, "drain", "is drained and gets no new runs")


@member.command()
@named("name")
@common()
def undrain(name: str) -> None:
    """Let a drained member get new runs again."""
    _change(options_of(), name, "undrain", "gets new runs again")


def _change(options: Options, name: str, action: str, result: str) -> None:
    row = options.post(resource_path("members", name, f":{action}"))
    if not options.for_people:
        print_record(options, row, (), name="name")
    running = row.get("running")
    print_message(options, f"{row.get('name', name)} {result}" + (f"; runs still active: {running}" if running else ""))
