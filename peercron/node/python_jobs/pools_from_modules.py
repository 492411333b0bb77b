"""Decides which of the pools that a module declares an import stores.

The owner of such a pool names the declaration too, as in "import:shop (size 10 and rate 14/s)". An import stores a pool
only if that declaration has changed. So a restart never undoes a `pool set`, with which an operator may have stopped
the jobs. An import never deletes a pool, and never changes one that an operator or a file has made. It refuses
the jobs that declare other limits for such a pool.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Iterator, Sequence
from hashlib import sha256
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.resources import DeclaredPool
from peercron.core.queries.jobs.resources import owner_of, present_resource
from peercron.core.row_copies import replace
from peercron.execution.interfaces import ImportedModule
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.declared_pools import contradictions, limits_of
from peercron.formats.jobspec.parse import JobsDocument

_OWNER: Final = lazy_pattern(r"(import:.*) \((size [^()]*)\)")
#: A longer owner of jobs would leave no room for the limits in the owner of a pool.
_IMPORT_LENGTH_MAX: Final = 80


def without_contradictions(modules: Sequence[ImportedModule]) -> list[ImportedModule]:
    """Return the modules of one program, in which all jobs that disagree about a pool are marked as refused."""
    reasons = contradictions(table for each in modules if each.document for table in each.document["jobs"])

    def marked(module: ImportedModule) -> ImportedModule:
        if module.document is None or not reasons:
            return module
        tables = module.document["jobs"]
        jobs = [each | {"refused": reasons[each["class"]]} if each["class"] in reasons else each for each in tables]
        return dataclasses.replace(module, document=module.document | {"jobs": jobs})

    return [marked(each) for each in modules]


def changed_pools(
    state: ClusterState, document: JobsDocument, skipped: Collection[str], is_sibling: Callable[[str], bool]
) -> Iterator[DeclaredPool]:
    """Yield the pools to store. `is_sibling` says whether an owner of jobs is another module of the same program.

    The pool of another program stays as it is, while a job of the module that has declared it still uses it.
    """
    for pool in _declared(document, skipped):
        if pool.name in state.pools:
            earlier = _OWNER.fullmatch(owner_of(state, pool))
            if earlier is None or earlier[2] == limits_of(pool):
                continue
            users = {job.definition.owner for job in state.jobs.values() if job.definition.pool == pool.name}
            if any(_short(user) == earlier[1] and not is_sibling(user) for user in users - {document.owner}):
                continue
        yield replace(pool, owner=f"{_short(document.owner)} ({limits_of(pool)})")


def pool_refusals(state: ClusterState, document: JobsDocument, is_sibling: Callable[[str], bool]) -> dict[str, str]:
    """Return key -> reason for the jobs that declare other limits for a pool which the import must not change."""
    changing = {pool.name for pool in changed_pools(state, document, (), is_sibling)}
    reasons = {}
    for pool in _declared(document, ()):
        present, owner = present_resource(state, pool), owner_of(state, pool)
        if pool.name in changing or not isinstance(present, DeclaredPool) or present == pool:
            continue
        if (earlier := _OWNER.fullmatch(owner)) is None or earlier[2] != limits_of(pool):  # or else it is a `pool set`
            why = f"it belongs to {earlier[1] if earlier else owner or 'an operator'}, and has {limits_of(present)}"
            advice = f'write pool="{pool.name}" to share it, or choose another name'
            reasons[pool.name] = f"pool {pool.name} cannot get {limits_of(pool)}: {why}; {advice}"
    return {spec.key: reasons[spec.definition.pool] for spec in document.specs if spec.definition.pool in reasons}


def _declared(document: JobsDocument, skipped: Collection[str]) -> list[DeclaredPool]:
    """Return the pools of the jobs that the import applies."""
    if not document.resources:
        return []
    used = {spec.definition.pool for spec in document.specs if spec.key not in skipped}
    return [each for each in document.resources if isinstance(each, DeclaredPool) and each.name in used]


def _short(owner: str) -> str:
    if len(owner) <= _IMPORT_LENGTH_MAX:
        return owner
    digest = f"~{sha256(owner.encode()).hexdigest()[:16]}"
    return owner[: _IMPORT_LENGTH_MAX - len(digest)] + digest
