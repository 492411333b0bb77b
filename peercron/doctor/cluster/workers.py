"""Findings on workers, one for each group: stopped and drained workers, other releases, and tokens that run out."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.workers import Worker
from peercron.core.names import short_name
from peercron.core.placement.eligibility import is_candidate
from peercron.core.queries.nodes.workers import nodes_for, worker_index, worker_named, workers_of
from peercron.system.service_steps import RESTART, advised
from peercron.units import counted, span
from peercron.views.findings import Finding, note, warning
from peercron.views.name_lists import first_names
from peercron.views.workers.workers import by_name

#: The token of ephemeral workers is reported this long before it expires.
TOKEN_NOTICE_MS: Final = 14 * 86_400_000


def of_group(state: ClusterState, group: str, now_ms: int) -> Iterator[Finding]:
    """Yield the findings on the workers of a group."""
    where, rows = f"group {group}", by_name(workers_of(state, (group,)))
    workers = [worker for worker in rows if not worker.removed]
    remove = f"if they are gone for good: peercron worker remove --offline --group {group}"
    if stopped := [worker for worker in workers if not (worker.open or worker.lost or worker.ephemeral)]:
        what = f"{_share(stopped, workers)} stopped: {_names(stopped)}"
        yield note("workers_stopped", where, what, advised(f"start them; {remove}", RESTART.of("worker")))
    if drained := [worker for worker in workers if worker.info.id in state.drained]:
        what = f"{_share(drained, workers)} drained: {_names(drained)}"
        yield note("workers_drained", where, what, "when their maintenance is over: peercron worker undrain NAME…")
    yield from _releases(state, group, [worker for worker in workers if worker.open])
    yield from _tokens(state, group, [worker for worker in workers if worker.ephemeral], now_ms)


def _releases(state: ClusterState, group: str, online: Sequence[Worker]) -> Iterator[Finding]:
    of_members = {member.info.version for member in state.members.values()}
    if others := [worker for worker in online if worker.info.version not in of_members]:
        counts = Counter(worker.info.version or "unknown" for worker in others)
        releases = first_names([f"{version} ({count})" for version, count in counts.most_common()])
        what = f"{_share(others, online)} on another release than the members: {releases}"
        is_old = any(worker.info.level < state.level for worker in others)
        what += "; jobs with newer features do not run there" * is_old
        advice = f"finish the upgrade; see: peercron worker list --group {group}"
        yield (warning if is_old else note)("worker_versions", f"group {group}", what, advice)


def _tokens(state: ClusterState, group: str, ephemeral: Sequence[Worker], now_ms: int) -> Iterator[Finding]:
    """Yield a finding for each token that ephemeral workers use and will lose. Each of their starts needs a token."""
    used = Counter(worker.token_name for worker in ephemeral)
    tokens = {token.name: token for token in state.tokens.values() if token.group == group} if used else {}
    for name, count in used.items():
        token = tokens.get(name)
        if token is None or not token.alive(now_ms):
            fate = "was revoked or has expired"
        elif token.expires_ms and token.expires_ms - now_ms <= TOKEN_NOTICE_MS:
            fate = f"expires in {span(token.expires_ms - now_ms)}"
        else:
            continue
        what = f"token {name} {fate}; {counted(count, 'ephemeral worker')} cannot start again without a valid one"
        advice = f"give them a new one: peercron token create NAME --scope worker --group {group}"
        yield warning("worker_token_expires", f"group {group}", what, advice)


def of_job_on_workers(state: ClusterState, job: Job) -> Iterator[Finding]:
    """Yield a finding if no worker can take the runs of a job with `workers`, or if it names unknown ones."""
    definition, index, where = job.definition, worker_index(state), f"job {job.key}"
    explain = f"peercron job explain {short_name(job.key)}"
    if idle := [group for group in definition.workers if group not in index.available]:
        nowhere = len(idle) == len(definition.workers)
        unknown = all(group not in index.groups for group in idle)
        has = "has no workers" if unknown else "has no worker that is online and not drained"
        what = f"group {', '.join(idle)} {has}" + ", so the job cannot run" * nowhere
        advice = f"peercron token create NAME --scope worker --group {idle[0]}, then peercron worker on each host"
        if index.groups:
            advice = f"name another group ({first_names(sorted(index.groups))}), or add workers: {advice}"
        found = warning if nowhere and not job.paused else note
        yield found(
            "job_without_workers", where, what, advice if unknown else f"peercron worker list --group {idle[0]}"
        )
        if nowhere:
            return
    if not (definition.nodes or definition.where):
        return
    if not any(worker.open and is_candidate(state, definition, worker) for worker in nodes_for(state, definition)):
        asked = f"nodes {first_names(definition.nodes)}" if definition.nodes else f"where {definition.where}"
        yield warning("job_nowhere", where, f"{asked}: no online worker of its groups matches", explain)
        return
    named = {name: worker_named(state, name) for name in definition.nodes}
    if strangers := [name for name, row in named.items() if row is None or row.group not in definition.workers]:
        what = f"`nodes` contains {first_names(strangers)}, but its groups have no such worker"
        yield note("job_names_stranger", where, what, explain)


def _share(some: Sequence[Worker], workers: Sequence[Worker]) -> str:
    return f"{len(some):,} of {counted(len(workers), 'worker')} {'is' if len(some) == 1 else 'are'}"


def _names(workers: Sequence[Worker]) -> str:
    return first_names([worker.info.name for worker in workers])
