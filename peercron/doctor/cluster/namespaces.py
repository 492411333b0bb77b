"""Findings on the namespaces of teams: where the workers do not keep the teams apart."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.secrets import is_stored
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.tokens import Token
from peercron.core.queries.jobs.namespace_jobs import uids_in
from peercron.views.findings import Finding, note, warning
from peercron.views.name_lists import first_names


def teams_by_group(state: ClusterState) -> dict[str, list[str]]:
    """Return group of workers -> the namespaces whose teams may run jobs there, in order of name."""
    found: dict[str, list[str]] = {}
    for name in sorted(state.namespaces):
        for group in state.namespaces[name].workers:
            found.setdefault(group, []).append(name)
    return found


def of_shared_groups(teams: dict[str, list[str]]) -> Iterator[Finding]:
    """Yield a finding for each group of several teams. `teams` is from `teams_by_group`."""
    for group, names in sorted(teams.items()):
        if len(names) > 1:
            what = f"the namespaces {first_names(names)} share it, so their jobs can read each other's secrets and data"
            advice = f"unless they trust each other, give each its own: peercron namespace set {names[-1]} --workers …"
            yield warning("group_shared", f"group {group}", what, advice)


def of_ended_namespaces(state: ClusterState, now_ms: int) -> Iterator[Finding]:
    """Yield a finding for each name under which an earlier team still has a token, a secret or a job."""
    tokens: dict[str, list[Token]] = {}
    groups = {group: name for name, ended in state.ended_namespaces.items() for group in ended.workers}
    teams = teams_by_group(state)
    for token in state.tokens.values() if state.ended_namespaces else ():
        names = {token.namespace, *(name for _, name in token.confined)}
        if (name := groups.get(token.group, "")) and teams.get(token.group, [name]) == [name]:
            names.add(name)
        for name in names if token.alive(now_ms) else ():
            tokens.setdefault(name, []).append(token)
    for name, ended in state.ended_namespaces.items():
        kept = () if ended.is_purged else tokens.get(name, ())  # a restore can bring back secrets, but no tokens
        old = [f"token {each.name}" for each in kept if each.created_ms <= ended.ended_ms]
        old += [
            f"secret {key}" for key, each in state.secrets.get(name, {}).items() if each.updated_ms <= ended.ended_ms
        ]
        jobs = (state.jobs[uid] for uid in uids_in(state, [name]))  # only a restore brings them back
        old += [f"job {job.key}" for job in jobs if job.updated_ms <= ended.ended_ms and ended.is_purged]
        if not old:
            continue
        what = f"it still has {first_names(old)} from before `namespace rm`"
        if name in state.namespaces:
            advice = "unless it is the same team, remove them with `token revoke`, `secret rm` and `job rm`"
            yield warning("namespace_leftovers", f"namespace {name}", f"{what}, although it has new settings", advice)
        else:
            advice = f"if its team has ended, remove all that it has left: peercron namespace rm {name} --purge"
            yield warning("namespace_leftovers", f"namespace {name}", what, advice)


def of_hosts_of_job(state: ClusterState, job: Job, teams: dict[str, list[str]]) -> Iterator[Finding]:
    """Yield a finding if a job runs on the workers of another team, or outside those of its own."""
    yield from _of_hosts(state, job.definition, teams)
    yield from _of_ping(state, job.definition)


def notes_on_hosts(state: ClusterState, definition: Definition) -> Iterator[str]:
    """Yield for a new or changed definition what `doctor` would say about its hosts."""
    teams = teams_by_group(state) if _groups_outside(state, definition) else {}
    yield from (f"workers: {each.what}; {each.advice}" for each in _of_hosts(state, definition, teams))
    yield from (f"ping: {each.what}; {each.advice}" for each in _of_ping(state, definition))


def _of_ping(state: ClusterState, definition: Definition) -> Iterator[Finding]:
    reference = definition.ping_reference
    if reference is not None and is_stored(reference) and definition.namespace in state.namespaces:
        what = f"a member requests the URL in secret {reference.value}, which its team can set"
        yield note("job_outside_team", f"job {definition.key}", what, "unless that is intended, keep the URL in a file")


def _of_hosts(state: ClusterState, definition: Definition, teams: dict[str, list[str]]) -> Iterator[Finding]:
    where = f"job {definition.key}"
    row = state.namespaces.get(definition.namespace)
    outside = _groups_outside(state, definition)
    if group := next((group for group in outside if group in teams), ""):
        what = f"it runs on group {group}, where the team of {teams[group][0]} can read its secrets and use its token"
        yield warning("job_on_other_team", where, what, "unless that team is trusted, give the job other `workers`")
    elif row is not None and (outside or not definition.workers) and not isinstance(definition.task, ApplicationTask):
        hosts = f"group {outside[0]}" if outside else "the members"
        what = f"it runs on {hosts}, outside its namespace's workers; its team can still start it, and choose its input"
        yield note("job_outside_team", where, what, "unless that is intended, give it the `workers` of its namespace")


def _groups_outside(state: ClusterState, definition: Definition) -> list[str]:
    row = state.namespaces.get(definition.namespace)
    return [group for group in definition.workers if row is None or group not in row.workers]


def of_workers_beside_member(state: ClusterState, where: str, account: str) -> Iterator[Finding]:
    """Yield a finding if workers of teams can read the files of a member that has this `MemberInfo.account`."""
    teams, alike = teams_by_group(state), (account, f"0@{account.partition('@')[2]}")
    workers = state.workers.values() if teams and account else ()
    if names := sorted(
        each.info.name for each in workers if each.open and each.group in teams and each.info.account in alike
    ):
        who = f"workers {first_names(names)} run" if len(names) > 1 else f"worker {names[0]} runs"
        what = f"the jobs of a team can read the cluster's secret: {who} on this host, as root or as the node's user"
        yield warning("worker_beside_member", where, what, "run the workers of teams on other hosts, or as other users")
