"""peercron status: the health of the cluster and its members."""

from __future__ import annotations

from itertools import zip_longest
from typing import TYPE_CHECKING

import click

from peercron.cli.cluster.members import COLUMNS
from peercron.cli.cluster.workers import counts_text, print_groups
from peercron.cli.errors import DEGRADED, OK, UNREACHABLE
from peercron.cli.monitoring import problems as problem_list
from peercron.cli.monitoring.health_checks import summary_by_node
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, in_zone, print_message, print_record, print_rows, print_table
from peercron.cli.service_steps import print_steps
from peercron.formats.api import routes
from peercron.formats.service_steps import received
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.cluster import Status
    from peercron.formats.api.members import MemberView

PROBLEMS_SHOWN = 10
_VOTING = frozenset({"voter", "witness"})
#: A member in one of these states is either the node that answered, or reachable from that node.
_REACHABLE = frozenset({"up", "connected", "leader", "follower"})


@click.command()
@common()
def status() -> int:
    """Show the leader, the members, the workers and the problems.

    The output is the view of the node that answers. Works without a leader.

    Exit codes: 0 healthy, 5 degraded, 4 no leader. They depend only on the members; `doctor` checks all the rest.
    """
    options = options_of()
    # Any node answers this request, even without a leader. So --stale (in `read_params`) would change nothing.
    cluster = options.connection().ask(routes.GET_STATUS)
    if not options.for_people:
        print_record(options, cluster, (), name="cluster")
        return _status_code(cluster)
    problems = problem_list.fetch_problems(options.connection())
    for line in _summary(cluster, problem_list.verdict_text(cluster, problems)):
        print_message(options, line)
    if "namespace_scopes" in cluster and "read" not in cluster["scopes"]:
        print_message(options, f"showing  only {', '.join(cluster['namespace_scopes'])}, for {cluster['caller']}")
    if workers := cluster.get("workers"):
        print_message(options, f"workers  {counts_text(workers['counts'])}")
    if cluster.get("paused"):
        end = options.zone.phrase(cluster["paused_until"]) if "paused_until" in cluster else "`peercron resume`"
        print_message(options, f"paused   scheduled slots are skipped until {end}")
    print_message(options, "")
    columns: tuple[Column[MemberView], ...] = COLUMNS
    if options.output == "wide":
        # Like the other columns, the checks show the view of the node that answers. So a stale read is enough.
        checks = summary_by_node(options.get(routes.LIST_HEALTH, consistency="stale")["health"])
        columns = (*COLUMNS, Column("CHECKS", lambda row: checks.get(row["name"], "–"), wide=True))
    print_rows(options, cluster["members"], columns)
    if workers := cluster.get("workers"):
        print_message(options, "")
        print_groups(options, workers)
    if rows := problem_list.problem_rows(problems)[:PROBLEMS_SHOWN]:
        print_message(options, "")
        print_table(options, (rows,), problem_list.COLUMNS)
        if more := problem_list.left_out_text(problems, len(rows)):
            print_message(options, more)
    if isinstance(problems, problem_list.Unavailable):
        print_message(options, f"\n{problems.text}")
    for note in cluster.get("notes", ()):
        print_message(options, f"\nnote: {in_zone(note)}")
    print_steps(options, *(row["command"] for row in rows), *_notes_with_steps(cluster))
    return _status_code(cluster)


def _notes_with_steps(cluster: Status) -> list[str]:
    notes = zip_longest(cluster.get("notes", ()), cluster.get("note_steps", ()))
    return [received(note, steps) for note, steps in notes]


def _status_code(cluster: Status) -> int:
    if cluster["leader"] is None:
        return UNREACHABLE
    return OK if cluster["healthy"] else DEGRADED


def _summary(cluster: Status, verdict: str) -> tuple[str, ...]:
    if cluster["leader"] is None:
        reached = {m["name"] for m in cluster["members"] if m["role"] in _VOTING and m["state"] in _REACHABLE}
        reachable = f"this node reaches {len(reached)} of {counted(cluster['voters'], 'voter')}"
        if cluster["node"] in reached:
            reachable += ", itself included"
        return (
            f"cluster  {cluster['cluster']}   no leader   {reachable}   quorum {cluster['quorum']}",
            f"leader   –   term {cluster['term']}",
        )
    active = sum(member["state"] in ("leader", "follower") for member in cluster["members"])
    zones = f"   time zone data {cluster['tzdata']}" if cluster.get("tzdata") else ""
    failures = counted(cluster["survives"], "more failure")
    return (
        f"cluster  {cluster['cluster']}   {verdict}   {active}/{counted(cluster['voters'], 'voter')}   "
        f"quorum {cluster['quorum']}   "
        f"survives {failures}",
        f"leader   {cluster['leader']}   term {cluster['term']}{zones}",
    )
