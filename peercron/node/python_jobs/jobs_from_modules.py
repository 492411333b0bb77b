"""Applies the jobs that the Python modules of --import define: when a node starts, and on request.

If nodes have different versions of a module, the newest one defines the jobs; see `core.queries.nodes.code_versions`.
The import of an older version changes nothing, until no node has a newer one any more.

Jobs that are no longer in a module are deleted. If the module cannot be imported, its jobs are kept. A job that is
refused keeps its earlier version, and the other jobs of its module are applied. A job that has moved to another
module keeps its history and its calls. Apart from that, an import never changes jobs that do not belong to its module.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple, Protocol

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.members import ReportCode
from peercron.core.model.task_kinds import ClassTask
from peercron.core.names import IMPORT_OWNER
from peercron.core.queries.nodes.code_versions import code_report, newer_nodes
from peercron.errors import ConfigError, ProposalError, Refused
from peercron.execution.interfaces import Executor, ImportedModule
from peercron.formats.jobspec.parse import JobsDocument
from peercron.node.python_jobs.module_documents import (
    ModuleJobs,
    changed_part_limits,
    declared_parameters,
    has_new_parameters,
    read_module,
    without_refused,
)
from peercron.node.python_jobs.module_import_problems import ImportProblems
from peercron.node.python_jobs.pools_from_modules import changed_pools, pool_refusals, without_contradictions
from peercron.system.telemetry.recent_warnings import PROBLEMS
from peercron.views.problems.old_code import outdated_text

log = logging.getLogger(__name__)

PROPOSAL_S: Final = 10.0
#: Pause before another try, for example while there is no leader or a member is too old for job classes.
PAUSE_S: Final = 1.0
#: An import is also retried after these error codes, although they are not marked `retryable`.
_TEMPORARY: Final = frozenset({"unsupported", "unknown_outcome"})
#: Each import removes these events from PROBLEMS, the recent warnings. It logs them again if the problem persists.
_WARNINGS: Final = frozenset({"import_outdated", "import_waits"})


class ReplicatedState(Protocol):
    """The parts of the cluster that an import needs. `http_api.interfaces.NodePort` documents the methods."""

    @property
    def state(self) -> ClusterState: ...
    async def propose(self, command: Command, timeout_s: float) -> Done: ...
    async def read_barrier(self, timeout_s: float) -> None: ...


class ModuleResult(NamedTuple):
    """The result of importing a module."""

    module: str
    #: How many jobs the module defines. 0 if it cannot be imported.
    jobs: int
    #: Why the module or its jobs were refused. Empty: the import succeeded.
    problem: str
    #: True: the problem is that other nodes have a newer version.
    is_outdated: bool = False


class Rivals(NamedTuple):
    """The jobs of a module that belong to other modules in the cluster, by what the newest code says about them."""

    #: Keys of the jobs that their earlier module no longer defines.
    moved: list[str]
    #: Key -> the error, for the jobs that both modules define.
    clashes: dict[str, str]
    #: Keys of the jobs that the import skips without a problem: a process with older code has declared them here, or a
    #: package and its module both have them.
    outdated: list[str]


async def compare_modules(
    executor: Executor,
    module: str,
    owners: Mapping[str, str],
    *,
    is_one_program: bool,
    imported: Collection[str],
    namespace: str = "default",
) -> Rivals:
    """Find out which jobs have moved to `module`. `owners` maps their keys to their modules in the cluster.

    A module that is missing here may be in use on other nodes. So it counts as renamed only within one package, or if
    all nodes that import modules run one program. `imported` are the modules that this node imports now.
    `namespace` is that of the jobs that name none.
    """
    rivals = Rivals([], {}, [])
    if not owners:
        return rivals
    found = {each.module: each for each in await executor.look_up([module, *sorted(set(owners.values()))])}
    targets = {
        name: each.targets(namespace) for name, each in found.items() if each.document is not None or each.is_missing
    }
    for key, other in owners.items():
        if module not in targets or other not in targets:
            continue
        if key not in targets[module]:
            rivals.outdated.append(key)
        elif key not in targets[other]:
            if is_one_program or not found[other].is_missing or other.split(".")[0] == module.split(".")[0]:
                rivals.moved.append(key)
        elif targets[other][key] != targets[module][key]:  # a package also has the jobs of its modules
            both = f"{targets[other][key]} and {targets[module][key]}"
            rivals.clashes[key] = f"{both} are both the job {key}, and only the first runs: give one another name"
        elif other in imported:
            rivals.outdated.append(key)
        else:
            rivals.moved.append(key)
    return rivals


def module_of(state: ClusterState, key: str, group: str = "") -> str:
    """Return the module whose import owns a job, or "". `group` is "namespace/group" for the imports of workers."""
    job = state.jobs.get(state.job_uids.get(key, ""))
    kind, _, owner = (job.definition.owner if job is not None else "").partition(":")
    module, _, its_group = owner.partition("@")
    return module if kind == "import" and its_group == group else ""


def handover_command(state: ClusterState, keys: Collection[str], owner: str, group: str = "") -> ApplyJobs:
    """Return the command that only gives these jobs to another owner, and to a group of workers if one is named."""
    jobs = [state.jobs[state.job_uids[key]].definition for key in keys if key in state.job_uids]
    return ApplyJobs(tuple(replace(job, owner=owner, workers=(group,) if group else job.workers) for job in jobs), None)


class JobImports:
    """Imports the modules of a node, and applies their jobs."""

    def __init__(
        self,
        cluster: ReplicatedState,
        executor: Executor,
        problems: ImportProblems,
        *,
        node_id: str = "",
        is_application: bool = False,
    ) -> None:
        self._cluster, self._executor, self._problems = cluster, executor, problems
        self._node_id, self._is_application = node_id, is_application
        #: Module -> why the last import has refused the definitions of jobs. Each import changes it in place.
        self.refusals: dict[str, list[str]] = {}
        self._imported: list[str] = []
        #: The modules of the last import, and their digests by the owners of their jobs.
        self._found: list[ImportedModule] = []
        self._digests: dict[str, str] = {}
        #: Pairs of (owner, the same or another owner): newer code of the second has kept jobs of the first unchanged.
        self._held_back: set[tuple[str, str]] = set()
        #: Owner -> the revisions of its jobs after an import at a level that has no versions.
        self._unreported: dict[str, dict[str, int]] = {}
        #: Those of these owners whose jobs another node has changed since. Their versions do not count as deployed.
        self._replaced: list[str] = []
        #: Keys of the decorated functions in other modules that the cluster had no job for.
        self._outside: list[str] = []

    async def run(self, *, renew_class_processes: bool = False) -> list[ModuleResult]:
        """Import all modules, and apply the jobs of those that can be imported. Problems are logged.

        Args:
            renew_class_processes: also replace the idle class processes. They may have imported an older version of
                the modules, and later attempts would run that version.
        """
        found = without_contradictions(await self._executor.scan(renew_class_processes=renew_class_processes))
        self._found, self._imported = found, [each.module for each in found]
        self._digests = await asyncio.to_thread(lambda: {f"{IMPORT_OWNER}{each.module}": each.digest for each in found})
        self._unreported, self._replaced = {}, []
        return await self._apply_all()

    def is_due(self) -> bool:
        """Return whether `follow` has work: the level has risen, newer code is gone, or a missing job has come."""
        state = self._cluster.state
        if self._unreported:
            return state.level in rules.CODE_VERSIONS
        if not self._digests:  # this node may have had modules before its start
            return self._node_id in state.node_code and not self._is_application
        is_free = any(not newer_nodes(state, self._node_id, *each) for each in self._held_back)
        return is_free or any(key in state.job_uids for key in self._outside) or self._news(state) is not None

    async def follow(self) -> None:
        """Do the work that `is_due` has found, with the modules of the last import. Raises ProposalError."""
        await self._cluster.read_barrier(PROPOSAL_S)
        if not self.is_due():
            return
        if self._digests and not self._unreported:
            await self._apply_all()
            return
        self._replaced = [owner for owner, known in self._unreported.items() if self._revisions(owner) != known]
        if command := self._news(self._cluster.state):
            await self._cluster.propose(command, PROPOSAL_S)
        self._unreported = {}

    def _revisions(self, owner: str) -> dict[str, int]:
        return {job.key: job.revision for job in self._cluster.state.jobs.values() if job.definition.owner == owner}

    def _news(self, state: ClusterState) -> ReportCode | None:
        return code_report(state, self._node_id, self._digests, self._replaced)

    def _report(self, state: ClusterState) -> ReportCode | None:
        if state.level in rules.CODE_VERSIONS and self._node_id in state.lacking:
            unchanged = ReportCode(self._node_id, state.node_code.get(self._node_id, ()), ())
            return self._news(state) or unchanged
        return self._news(state)

    def _newer_nodes(self, module: str, other: str = "") -> list[str]:
        """Return the nodes whose newer code of `other`, or else of `module`, forbids a change by `module`."""
        owners = f"{IMPORT_OWNER}{module}", f"{IMPORT_OWNER}{other or module}"
        if names := newer_nodes(self._cluster.state, self._node_id, *owners):
            self._held_back.add(owners)
        return names

    async def _apply_all(self) -> list[ModuleResult]:
        found, self._held_back, self._outside = self._found, set(), []
        PROBLEMS.forget(_WARNINGS)
        self.refusals.clear()
        if self._node_id and any(self._digests.values()):  # failures alone are logged without a leader
            with suppress(ProposalError):  # the node is no member any more
                await self._propose("", self._report)
        is_reported = self._cluster.state.level in rules.CODE_VERSIONS and self._news(self._cluster.state) is None
        for each in found:  # this comes first, because the import of the earlier module would delete a moved job
            with suppress(ProposalError):  # `_apply` reports it
                await self._take_moved_jobs(each)
        results = [await self._apply(each) for each in found]
        self._problems.set({each.module: each.problem for each in results if each.problem and not each.is_outdated})
        self._unreported = {} if is_reported else {owner: self._revisions(owner) for owner in self._digests}
        return results

    async def _rivals(self, found: ImportedModule) -> Rivals:
        modules = {key: module_of(self._cluster.state, key) for key in found.targets()}
        owners = {key: module for key, module in modules.items() if module not in ("", found.module)}
        newer = {module for module in set(owners.values()) if self._newer_nodes(found.module, module)}
        older = {key: module for key, module in owners.items() if module not in newer}
        rivals = await compare_modules(
            self._executor, found.module, older, is_one_program=self._is_application, imported=self._imported
        )
        rivals.outdated.extend(owners.keys() - older.keys())
        return rivals

    async def _take_moved_jobs(self, found: ImportedModule) -> None:
        while found.targets() and not self._newer_nodes(found.module):
            try:
                await self._cluster.read_barrier(PROPOSAL_S)
                if moved := (await self._rivals(found)).moved:
                    command = handover_command(self._cluster.state, moved, f"{IMPORT_OWNER}{found.module}")
                    await self._cluster.propose(command, PROPOSAL_S)
                    log.info("jobs_moved", extra={"module_name": found.module, "changed": len(moved)})
            except ProposalError as error:
                if not error.retryable and error.code != "unknown_outcome":
                    raise
                await asyncio.sleep(PAUSE_S)
            else:
                return

    async def _apply(self, found: ImportedModule) -> ModuleResult:
        """Apply the jobs of a module that the cluster accepts, and log the others."""
        if found.document is None:
            more = {"traceback": found.traceback} if found.traceback else {}
            log.error("import_failed", extra={"module_name": found.module, "reason": found.problem} | more)
            return ModuleResult(found.module, 0, found.problem)
        if names := self._newer_nodes(found.module):
            reason = outdated_text(names)
            log.warning("import_outdated", extra={"module_name": found.module, "reason": reason})
            return ModuleResult(found.module, len(found.document["jobs"]), reason, is_outdated=True)
        try:
            jobs = await asyncio.to_thread(read_module, found.document, dict(self._owned_targets(found.module)))
            await self._apply_jobs(jobs)
        except (ConfigError, ProposalError) as error:
            reason = "; ".join(str(error).splitlines())
            log.error("import_refused", extra={"owner": f"{IMPORT_OWNER}{found.module}", "reason": reason})  # noqa: TRY400
            return ModuleResult(found.module, len(found.document["jobs"]), reason)
        self.refusals[found.module] = list(jobs.refusals)
        for module, reason in jobs.failed.items():
            log.error("import_failed", extra={"module_name": module, "reason": reason})
        rivals = await self._rivals(found)
        advice = "give the code's job another name, or remove the other with `peercron job rm` and reload"
        for key, reason in skipped_jobs(self._cluster.state, jobs.document).items():
            if key not in rivals.outdated:
                jobs.refusals.append(rivals.clashes.get(key) or f"{key.removeprefix('default/')}: {reason}; {advice}")
        jobs.refusals += self._without_module(found.document.get("outside", {}))
        for reason in jobs.refusals:
            log.error("import_refused", extra={"owner": jobs.document.owner, "reason": reason})
        problems = [f"{module}: {reason}" for module, reason in jobs.failed.items()] + jobs.refusals
        return ModuleResult(found.module, len(found.document["jobs"]), "; ".join(problems))

    def _without_module(self, outside: Mapping[str, str]) -> Iterator[str]:
        """Yield a problem, once in each import, for the functions of other modules that nobody makes a job of."""
        known = {*self._outside, *(key for each in self._found for key in each.targets())} if outside else set()
        for key, target in outside.items():
            if key not in known and key not in self._cluster.state.job_uids:
                self._outside.append(key)
                advice = f"add {target.partition(':')[0]} to jobs=[…] or --import"
                yield f"{target} does not run, because no node has imported its module; {advice}"

    def _owned_targets(self, module: str) -> Iterator[tuple[str, str]]:
        for job in self._cluster.state.jobs.values():
            if job.definition.owner == f"{IMPORT_OWNER}{module}" and isinstance(job.definition.task, ClassTask):
                yield job.key, job.definition.task.target

    async def _apply_jobs(self, jobs: ModuleJobs) -> None:
        """Apply the jobs. Those that the cluster refuses are left out, and added to `jobs.refusals`."""
        refusals: dict[str, str] = {}
        of_pools: dict[str, str] = {}
        siblings = {f"{IMPORT_OWNER}{module}" for module in self._imported}

        def wanted(state: ClusterState) -> ApplyJobs | None:
            if self._newer_nodes(jobs.document.owner.removeprefix(IMPORT_OWNER)):  # another node was faster
                return None
            of_pools.clear()
            of_pools.update(pool_refusals(state, jobs.document, siblings.__contains__))
            document = replace(
                jobs.document, specs=tuple(each for each in jobs.document.specs if each.key not in of_pools)
            )
            kept, limits = {*jobs.kept, *of_pools}, jobs.defaults_per_node
            return import_command(state, document, kept, siblings.__contains__, jobs.parameters, limits)

        def accepted(state: ClusterState) -> ApplyJobs | None:
            refusals.clear()
            command = wanted(state)
            return command and without_refused(state, command, refusals)

        try:
            await self._propose(jobs.document.owner, wanted)
        except Refused:
            accepted(self._cluster.state)
            if not refusals:  # no single job is the reason
                raise
            await self._propose(jobs.document.owner, accepted)
        jobs.refusals += [f"{key.removeprefix('default/')}: {reason}" for key, reason in (of_pools | refusals).items()]

    async def _propose(self, owner: str, command_for: Callable[[ClusterState], Command | None]) -> None:
        logged = ""
        while True:
            try:
                await self._cluster.read_barrier(PROPOSAL_S)
                command = command_for(self._cluster.state)
                if command is not None:
                    done = await self._cluster.propose(command, PROPOSAL_S)
                    if isinstance(command, ApplyJobs):
                        log.info("jobs_imported", extra={"owner": owner, "changed": done.value})
            except ProposalError as error:
                if not error.retryable and error.code not in _TEMPORARY:
                    raise
                if error.code == "unsupported" and str(error) != logged:  # not all members are upgraded yet
                    logged = str(error)
                    log.warning("import_waits", extra={"owner": owner, "reason": logged})
                await asyncio.sleep(PAUSE_S)
            else:
                return


def import_command(
    state: ClusterState,
    document: JobsDocument,
    kept: Collection[str] = (),
    is_sibling: Callable[[str], bool] = lambda _: False,
    parameters: Mapping[str, Sequence[str]] | None = None,
    defaults_per_node: Mapping[str, int] | None = None,
) -> ApplyJobs | None:
    """Return the command that makes the jobs of `document.owner` match the document, or None if they match already.

    The jobs with the keys in `kept` are not deleted. For `is_sibling`, see `changed_pools`. `parameters` are those
    of the functions, by "module:name". `defaults_per_node` are the limits of an application's parts, by key.
    """
    owned = {job.key: job.definition for job in state.jobs.values() if job.definition.owner == document.owner}
    skipped = skipped_jobs(state, document)
    specs = [spec for spec in document.specs if spec.key not in skipped]
    definitions = {key: owned[key] for key in kept if key in owned} | {spec.key: spec.definition for spec in specs}
    pools = tuple(changed_pools(state, document, skipped, is_sibling))
    declared = declared_parameters(state, specs, parameters or {})
    limits = changed_part_limits(state, specs, defaults_per_node or {})
    if definitions == owned and not pools and not limits and not has_new_parameters(state, declared):
        return None
    # An import sets `paused` only for new jobs. After that, operators pause and resume them.
    paused = tuple((spec.key, spec.paused) for spec in specs if spec.paused is not None and spec.key not in owned)
    return ApplyJobs(
        tuple(definitions.values()),
        document.owner,
        paused=paused,
        resources=pools,
        take_over=bool(pools),
        parameters=declared,
        defaults_per_node=limits,
    )


def skipped_jobs(state: ClusterState, document: JobsDocument) -> dict[str, str]:
    """Return the jobs that the import leaves as they are, because others own them: key -> reason."""
    found = {}
    for spec in document.specs:
        job = state.jobs.get(state.job_uids.get(spec.key, ""))
        if job is not None and job.definition.owner != document.owner:
            owner = job.definition.owner
            found[spec.key] = (
                f"the job exists and belongs to {owner}" if owner else "the job exists, and no import created it"
            )
    return found
