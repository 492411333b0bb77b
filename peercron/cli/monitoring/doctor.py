"""peercron doctor: asks every member for problems, connects to the members' ports, and prints all findings."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from typing import TYPE_CHECKING

import click

from peercron.cli.errors import DEGRADED, OK
from peercron.cli.monitoring.problems import VERDICTS
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import fitted, in_zone, print_message, print_record, print_rows, uses_colors
from peercron.cli.terminal.job_output import plain_reason
from peercron.formats.api import routes
from peercron.system.service_steps import RESTART, SEE_LOG, advised, change_setting
from peercron.system.text.control_characters import printable
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.cluster import Diagnosis, FindingView
    from peercron.formats.api.members import MemberView
    from peercron.views.findings import Finding

#: Extra time to wait for the answer, on top of --timeout. A node needs several seconds to check 100,000 jobs.
ANSWER_S = 30.0
#: Timeout for connecting to a port.
CONNECT_S = 2.0
#: States of nodes that appear in the member list although they are not members: not joined yet, or removed.
_NOT_MEMBERS = ("invited", "removed")
#: Checks of which a member's own answer is newer than the cluster's list of problems.
_OF_HOSTS = ("disk_full", "backup_failed", "clock_off", "certificate_expires")
SEVERITIES = ("critical", "warning", "note")
_COLORS = {"critical": "red", "warning": "yellow"}


@click.command()
@common()
def doctor() -> int:
    """Find problems of the cluster, and say how to solve them. Exit codes: 0 fine, 5 degraded, 4 no node answers.

    One node checks the cluster, and every member checks itself. This command also connects to the ports of all members
    from this host. A finding of severity "note" reports something that may be intended. Notes do not change the exit
    code.
    """
    options = options_of()
    connection = options.connection()
    first = connection.ask(routes.DIAGNOSE, answer_s=ANSWER_S)
    status = connection.ask(routes.GET_STATUS)
    members = [row for row in status["members"] if row["state"] not in _NOT_MEMBERS]
    checked = list(_check_members(options, members, first["node"]))
    answers = [first, *(answer for answer, _ in checked if answer is not None)]
    findings = [finding for answer in answers[1:] for finding in answer["findings"]]
    # The first node may report the same problem as another node. Show such a problem once.
    known = {(finding["check"], finding["where"]) for finding in findings}
    others = {answer["node"] for answer in answers} - {first["node"]}
    known |= {(check, f"node {name}") for name in others for check in _OF_HOSTS}
    findings += [finding for finding in first["findings"] if (finding["check"], finding["where"]) not in known]
    own = [*(finding for _, found in checked for finding in found), *_differences(answers, members)]
    findings += [_with_service_steps(finding, answers) for finding in own]
    findings.sort(key=lambda finding: SEVERITIES.index(finding["severity"]))
    degraded = any(finding["severity"] != "note" for finding in findings)
    head = {"verdict": "degraded" if degraded else "fine", "cluster": status["cluster"]}
    answered = [answer["node"] for answer in answers]
    if options.for_people:
        _print_findings(options, findings)
        count = f"{len(answered)} of {counted(len(members), 'member')} answered"
        print_message(options, f"{head['cluster']}: {_verdict_text(first, findings)}; {count}, {_count(findings)}")
    elif options.output in ("jsonl", "name"):
        print_rows(options, findings, (), name="check")
    else:
        print_record(options, head | {"asked": answered, "findings": findings}, ())
    return DEGRADED if degraded else OK


def _verdict_text(diagnosis: Diagnosis, findings: list[FindingView]) -> str:
    """Return the verdict of the list of problems. The doctor's own checks, as of ports, can make it worse."""
    places = [finding["where"] for finding in findings if finding["severity"] != "note"]
    if not places:
        return "fine"
    verdict = diagnosis.get("verdict", "degraded")
    only_work = all(place.startswith(("job ", "queue ", "others")) for place in places)
    is_outage = verdict in ("no_leader", "not_planning")
    return VERDICTS[verdict] if is_outage or (verdict == "attention" and only_work) else "degraded"


def _print_findings(options: Options, findings: list[FindingView]) -> None:
    for finding in findings:
        severity = finding["severity"]
        check = f"  [{finding['check']}]" if options.output == "wide" else ""
        text = fitted(
            printable(f"{severity:<8}  {finding['where']}: {in_zone(finding['what'])}{check}", keep="\n"), options
        )
        styled = click.style(severity, fg=_COLORS.get(severity), bold=True)
        click.echo(styled + text.removeprefix(severity), color=uses_colors(options))
        if error := finding.get("last_line"):
            print_message(options, f"          {plain_reason(error)}")
        advice, *steps = finding["advice"].split("\n")
        print_message(options, f"          → {in_zone(advice)}")
        for step in steps:  # never wrapped, so that they can be copied
            click.echo(printable(f"            {step}"))


def _differences(answers: list[Diagnosis], members: list[MemberView]) -> list[Finding]:
    from peercron.cli.monitoring.setting_differences import setting_differences

    roles = {row["name"]: row["role"] for row in members}
    return [*leader_differences(answers), *zone_differences(answers), *setting_differences(answers, roles)]


def _with_service_steps(finding: Finding, answers: list[Diagnosis]) -> FindingView:
    """Return a finding of this command. If the members run as the service, its advice names the commands for that."""
    from peercron.system.config.service_steps import lines_of_finding

    view = finding.view
    if folder := next((answer["service_data_dir"] for answer in answers if "service_data_dir" in answer), ""):
        view["advice"] = "\n".join([finding.advice, *lines_of_finding(finding.where, finding.advice, folder)])
    return view


def _count(findings: list[FindingView]) -> str:
    counts = [(sum(finding["severity"] == severity for finding in findings), severity) for severity in SEVERITIES]
    words = [counted(count, word, word if word == "critical" else "") for count, word in counts if count]
    return ", ".join(words) or "nothing found"


def _check_members(
    options: Options, members: list[MemberView], asked: str
) -> Iterable[tuple[Diagnosis | None, list[Finding]]]:
    """Check all members in parallel. Returns (report, findings) for each member.

    The report is the member's own diagnosis, or None if it sent none. The findings describe failures to reach or ask
    the member. The node `asked` has already reported, so it is not asked again.
    """
    from concurrent.futures import ThreadPoolExecutor

    if all(row["name"] == asked and row["state"] == "leader" for row in members):  # the only member needs no peer port
        return ()
    with ThreadPoolExecutor(len(members)) as pool:
        return list(pool.map(lambda row: _check_member(options, row, ask=row["name"] != asked), members))


def _check_member(options: Options, row: MemberView, *, ask: bool) -> tuple[Diagnosis | None, list[Finding]]:
    found = _check_peer_port(row)
    if not ask or not row.get("http"):
        return None, found
    if hidden := _http_on_loopback(row):
        return None, found + hidden
    report, problems = _ask_member(options, row)
    if report is None and found and problems:
        return None, [_unreachable(row, problems[0])]
    return report, found + problems


def _http_on_loopback(row: MemberView) -> list[Finding]:
    """Return a finding for a member on another host whose HTTP address would lead to this host."""
    from peercron.system.net.address import is_local, is_loopback, split_address
    from peercron.views.findings import warning

    if not row["http"] or not is_loopback(split_address(row["http"])[0]) or is_local(split_address(row["address"])[0]):
        return []
    what = (
        f"only its own host reaches {row['http']}, so it is not checked, and serves no other member's alerts or outputs"
    )
    advice = advised("create an access token, and start the node without --http", change_setting("--http", ""))
    return [warning("http_on_loopback", f"node {row['name']}", what, advice)]


def _ask_member(options: Options, row: MemberView) -> tuple[Diagnosis | None, list[Finding]]:
    from peercron.client import Connection
    from peercron.errors import PeercronError, Unreachable
    from peercron.views.findings import critical, note

    where, like = f"node {row['name']}", options.connection()
    scheme = "https" if options.addresses[0].startswith("https:") else "http"
    connection = Connection((f"{scheme}://{row['http']}",), options.timeout_s, like.token, like.ca_file)
    try:
        return connection.ask(routes.DIAGNOSE, params={"scope": "node"}), []
    except Unreachable as error:
        advice = f"check that the node runs and that {row['http']} is open from here; see its log and `peercron status`"
        what = f"the HTTP port does not answer: {error.message}"
        return None, [critical("http_unreachable", where, what, advised(advice, SEE_LOG))]
    except PeercronError as error:
        what = f"does not report its findings: {error.message}"
        return None, [note("not_asked", where, what, "run `peercron doctor --addr` with the address of this node")]


def _unreachable(row: MemberView, finding: Finding) -> Finding:
    """Return a single finding for a member whose peer port and HTTP port are both unreachable."""
    from peercron.views.findings import critical

    what = f"cannot connect from here to {row['address']} (peers) or {row['http']} (HTTP)"
    advice = advised("start the node; if it runs, see its log", SEE_LOG, RESTART)
    return critical("unreachable", finding.where, what, advice)


def _check_peer_port(row: MemberView) -> list[Finding]:
    """Try to connect to the member's peer port. Returns a finding if that fails."""
    from peercron.system.net.address import split_address
    from peercron.views.findings import critical, note

    host, port = split_address(row["address"])
    try:
        socket.create_connection((host, port), CONNECT_S).close()
    except OSError as error:
        what = f"cannot connect from here to {row['address']}: {error.strerror or error}"
        if row["state"] in ("leader", "follower", "learner"):
            what = f"{what}; the other members can connect"
            return [note("peer_port", f"node {row['name']}", what, "nothing to do if the port is blocked on purpose")]
        advice = "check that the node runs, and that its port is open for the other members"
        return [critical("peer_port", f"node {row['name']}", what, advice)]
    return []


def leader_differences(answers: list[Diagnosis]) -> list[Finding]:
    """Return a finding if the nodes do not name the same leader."""
    from peercron.views.findings import warning

    leaders = dict.fromkeys(answer["leader"] for answer in answers if answer["leader"] is not None)
    named = "; ".join(f"{a['node']}: {a['leader'] or 'none'} (term {a['term']})" for a in answers)
    advice = "run this again after some seconds; if the answers still differ, some members cannot reach each other"
    if len(leaders) > 1:
        return [warning("leaders_differ", "cluster", f"the nodes disagree about the leader: {named}", advice)]
    without = [answer["node"] for answer in answers if answer["leader"] is None]
    if leaders and without:
        what = f"{', '.join(without)} {'see' if len(without) > 1 else 'sees'} no leader, other nodes do: {named}"
        return [warning("leaders_differ", "cluster", what, advice)]
    return []


def zone_differences(answers: list[Diagnosis]) -> list[Finding]:
    """Return a finding if the nodes have different releases of the time zone data."""
    from peercron.views.findings import warning

    releases = {answer["node"]: answer["tzdata"] for answer in answers if answer.get("tzdata")}
    if len(set(releases.values())) < 2:
        return []
    named = ", ".join(f"{node}: {release}" for node, release in sorted(releases.items()))
    what = f"the nodes have different time zone data ({named}), so a new leader may run jobs at other times"
    advice = advised("on nodes with older data: pip install --upgrade tzdata, then restart", RESTART)
    return [warning("zones_differ", "cluster", what, advice)]
