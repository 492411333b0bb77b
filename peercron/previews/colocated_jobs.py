"""Finds a job that cannot stay together with the others of its `together_on`, because no node would suit them all."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.names import short_name
from peercron.core.placement.colocations import colocation_key
from peercron.errors import Problem
from peercron.system.cooperative_iteration import iterate_cooperatively


async def parted_job(
    state: ClusterState, definitions: Sequence[Definition], is_replaced: Callable[[Job], bool]
) -> tuple[int, Problem] | None:
    """Return the position of the first such definition, and its problem. `is_replaced`: the job will be gone."""
    if not any(each.together_on for each in definitions):
        return None
    common = dict[str, _Hosts]()
    async for job in iterate_cooperatively(list(state.jobs.values())):
        if (key := colocation_key(job.definition)) and not is_replaced(job):
            common.setdefault(key, _Hosts(job.definition)).narrow(job.definition)
    async for number, definition in iterate_cooperatively(enumerate(definitions)):
        if key := colocation_key(definition):
            hosts = common.setdefault(key, _Hosts(definition))
            if not hosts.narrow(definition):
                fact = f"no node suits both this job and the others with this value, such as {short_name(hosts.first)}"
                return number, Problem(
                    "together_on", f"{fact}; give them common `nodes` and `workers`, or another value"
                )
    return None


class _Hosts:
    """The groups of workers and the nodes that several jobs all allow. The group "" stands for the members."""

    def __init__(self, first: Definition) -> None:
        self.first = first.key
        self._groups = set(first.workers or [""])
        self._nodes: set[str] | None = None

    def narrow(self, definition: Definition) -> bool:
        """Add a job, and return whether a host is left."""
        self._groups &= set(definition.workers or [""])
        if definition.nodes:
            self._nodes = set(definition.nodes) if self._nodes is None else self._nodes & set(definition.nodes)
        return bool(self._groups) and self._nodes != set()
