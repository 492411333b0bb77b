"""Separates the jobs of an imported module that the cluster accepts from those that it refuses.

The document of a module is the content of a jobs.toml, with these further keys:

- "refused", in the table of a job: why its class is no valid job.
- "pool", in the table of a job, may declare the pool; see `formats.jobspec.declared_pools`.
- "failed": the modules of a package that cannot be imported, each with the reason.
- "parameters": "module:name" -> the parameters of that function, if it has any.
- "limits_parts": its steps get the default of `execution.attached.part_limits`, because it is an application's.
- "warnings": sent by applications of release 0.7.0, and not read.
- "outside": key -> "module:name" of the decorated functions in other modules.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field, replace
from typing import Any, Final

from peercron.core.apply.jobs.jobs import checks_of_file
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.jobs import Definition
from peercron.core.model.resources import DeclaredPool
from peercron.core.placement.missing_job_classes import target_of
from peercron.core.reasons import words
from peercron.core.row_copies import replace as replace_row
from peercron.core.validation.jobs import flaw
from peercron.errors import ConfigError
from peercron.execution.attached.part_limits import default_per_node
from peercron.first_use import dataclass
from peercron.formats.jobspec.declared_pools import split_pool
from peercron.formats.jobspec.parse import JobsDocument, JobSpec, read_document, read_job

_FURTHER_KEYS: Final = ("failed", "parameters", "limits_parts", "warnings", "outside")


@dataclass(slots=True)
class ModuleJobs:
    """The valid jobs of a module, and why it has no others."""

    document: JobsDocument
    #: Module of a package -> why it cannot be imported.
    failed: Mapping[str, str]
    #: "module:name" -> the parameters of that function.
    parameters: Mapping[str, Sequence[str]] = field(default_factory=dict)
    #: Key -> the `Job.default_per_node` of the job.
    defaults_per_node: dict[str, int] = field(default_factory=dict)
    refusals: list[str] = field(default_factory=list)
    #: Keys of the jobs that keep their earlier version, because the new one is refused or unknown.
    kept: set[str] = field(default_factory=set)


def read_module(document: Mapping[str, Any], owned: Mapping[str, str]) -> ModuleJobs:
    """Read each job on its own. Raises ConfigError only for the document as a whole.

    `owned`: key -> "module:name" of the jobs that the module has in the cluster.
    """
    head = {key: value for key, value in document.items() if key not in (*_FURTHER_KEYS, "jobs")}
    found = ModuleJobs(read_document(head, may_move=False), document.get("failed", {}), document.get("parameters", {}))
    specs: dict[str, tuple[JobSpec, str]] = {}
    refused = set()
    pools: dict[str, DeclaredPool] = {}
    # Of two functions with one name, the one that has the job keeps it.
    for table in sorted(document["jobs"], key=lambda table: owned.get(_key(table)) != table["class"]):
        target, reason = table["class"], table.get("refused", "")
        try:
            if not reason:
                plain, pool = split_pool(table)
                spec = read_job(plain, owner=found.document.owner)
                if (first := specs.setdefault(spec.key, (spec, target)))[0] is spec:
                    pools |= {pool.name: pool} if pool else {}
                    found.defaults_per_node[spec.key] = default_per_node(table) if "limits_parts" in document else 0
                    continue
                reason = f"{first[1]} is the job {spec.key} too, and only that one runs: give one another name"
        except ConfigError as error:
            reason = "; ".join(map(str, error.problems))
        found.refusals.append(f"{target.rpartition(':')[2]}: {reason}")
        found.kept.add(_key(table))
        refused.add(target)
    for key, target in owned.items():
        if target in refused or any(target.startswith((f"{module}:", f"{module}.")) for module in found.failed):
            found.kept.add(key)
    order = {table["class"]: place for place, table in enumerate(document["jobs"])}
    in_order = sorted(specs.values(), key=lambda each: order[each[1]])
    found.document = replace(found.document, specs=tuple(spec for spec, _ in in_order), resources=tuple(pools.values()))
    return found


def _key(table: Mapping[str, Any]) -> str:
    return f"{table.get('namespace', 'default')}/{table['name']}"


def without_refused(state: ClusterState, command: ApplyJobs, refusals: dict[str, str]) -> ApplyJobs | None:
    """Return the command without the changes that the cluster would refuse, or None if no change is left.

    The reasons are added to `refusals`, by key. A job whose new version or deletion is refused stays as it is.
    """
    owned = [job for job in state.jobs.values() if job.definition.owner == command.prune_owner]
    present = {job.key: job.definition for job in owned}
    wanted = {definition.key: definition for definition in command.definitions}
    accepted: dict[str, Definition] = dict(present)
    reasons: dict[str, str] = {}

    def accept(keys: Sequence[str]) -> None:
        """Accept these changes together, or else each half of them."""
        nonlocal accepted
        changing = set(keys)
        trial = {key: each for key, each in accepted.items() if key not in changing}
        trial |= {key: wanted[key] for key in keys if key in wanted}
        checks = checks_of_file(state, ApplyJobs(tuple(trial.values()), command.prune_owner), owned, checked=True)
        if (refused := next(filter(None, checks), None)) is None:
            accepted = trial
        elif len(keys) == 1:
            reasons[keys[0]] = words(refused.detail)
        else:
            accept(keys[: len(keys) // 2])
            accept(keys[len(keys) // 2 :])

    changed = [key for key in wanted | present if wanted.get(key) != present.get(key)]
    flaws = {key: words(found) for key in changed if key in wanted and (found := flaw(wanted[key], state.level))}
    waiting = [key for key in changed if key not in flaws]
    while waiting:  # a job may need one that comes after it
        reasons.clear()
        accept(waiting)
        waiting = list(reasons) if len(reasons) < len(waiting) else []
    refusals |= flaws | reasons
    paused = tuple((key, is_paused) for key, is_paused in command.paused if key in accepted)
    used = {each.pool for key, each in wanted.items() if accepted.get(key) == each}
    pools = tuple(each for each in command.resources if each.name in used)
    parameters = tuple((key, names) for key, names in command.parameters if accepted.get(key) == wanted[key])
    limits = tuple((key, most) for key, most in command.defaults_per_node if accepted.get(key) == wanted[key])
    if accepted == present and not pools and not limits and not has_new_parameters(state, parameters):
        return None
    command = replace_row(command, definitions=tuple(accepted.values()), paused=paused, resources=pools)
    return replace_row(command, parameters=parameters, defaults_per_node=limits)


def changed_part_limits(
    state: ClusterState, specs: Iterable[JobSpec], defaults_per_node: Mapping[str, int]
) -> tuple[tuple[str, int], ...]:
    """Return `ApplyJobs.defaults_per_node` for those of these jobs that have another limit in the cluster."""
    changed = []
    for spec in specs:
        job, most = state.jobs.get(state.job_uids.get(spec.key, "")), defaults_per_node.get(spec.key, 0)
        # A new step may be a deleted one, which returns with its limit.
        if spec.definition.for_each is not None and (job is None or most != job.default_per_node):
            changed.append((spec.key, most))
    return tuple(changed)


def declared_parameters(
    state: ClusterState, specs: Iterable[JobSpec], of_functions: Mapping[str, Sequence[str]]
) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return `ApplyJobs.parameters` for these jobs. `of_functions` are the parameters by "module:name"."""
    pairs = [(spec.key, tuple(of_functions.get(target_of(spec.definition), ()))) for spec in specs]
    return tuple((key, names) for key, names in pairs if names or _present_parameters(state, key))


def has_new_parameters(state: ClusterState, parameters: Iterable[tuple[str, tuple[str, ...]]]) -> bool:
    """Return whether the cluster has other parameters for one of these jobs."""
    return any(names != _present_parameters(state, key) for key, names in parameters)


def _present_parameters(state: ClusterState, key: str) -> tuple[str, ...]:
    return state.jobs[state.job_uids[key]].parameters if key in state.job_uids else ()
