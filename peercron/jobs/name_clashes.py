"""Names the function of a call, and tells its caller at once if another function has its name or its queue.

The cluster lets no other function run the call (`core.queries.queues.calls.callee_mismatch`). But it cannot tell a
rival from a function whose move it has not seen yet, so it fails the call only after its last delivery. A caller that
has both functions in its code knows better.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from importlib.machinery import PathFinder
from importlib.util import find_spec
from typing import NamedTuple

from peercron.core.names import key_in, short_name
from peercron.errors import ConfigError, Problem
from peercron.jobs.job_class import Job, name_of
from peercron.jobs.registry import all_jobs, find, name_at_home, target_of

__all__ = ["Consumer", "check_callee", "queue_key", "target_of"]


class Consumer(NamedTuple):
    """A Python job as the cluster has it."""

    #: "module:name" of its function or class.
    target: str
    #: The key of its queue. Empty: it has none.
    queue: str


def queue_key(kind: type[Job]) -> str:
    """Return the key of a job's queue, or "". A name without a namespace belongs to the namespace of the job."""
    queue = getattr(kind, "queue", None)
    if not isinstance(queue, str):
        return ""
    return queue if "/" in queue else key_in(getattr(kind, "namespace", None), queue)


def check_callee(kind: type[Job], job_with: Callable[[str], Consumer | None]) -> str:
    """Raise ConfigError if another function would get the calls of this one. `job_with` returns the job with a key.

    Returns the name that its calls carry: the one that the cluster has for it, if any. "": its job does not exist yet.
    """
    queue, own_key = queue_key(kind), _job_key(kind)
    rivals = [each for each in all_jobs() if queue_key(each) == queue and target_of(each) != target_of(kind)]
    found = {key: job for key in dict.fromkeys([own_key, queue, *map(_job_key, rivals)]) if (job := job_with(key))}
    targets = [job.target for key, job in found.items() if key == own_key or job.queue == queue]
    for target in targets or sorted(map(target_of, rivals)):  # at the first start, any of them may become the job
        if _is_another(kind, target):
            advice = "give one of them another name, as in @job(name=…), and each a queue of its own"
            clash = f"{target} would get its calls from queue {short_name(queue)}"
            raise ConfigError([Problem(target_of(kind), f"{clash}; {advice}")])
    own_name = target_of(kind) if own_key in found else ""
    return next((target for target in targets if _is_same(kind, target)), own_name)


def _job_key(kind: type[Job]) -> str:
    return key_in(getattr(kind, "namespace", None), name_of(kind))


def _is_same(kind: type[Job], target: str) -> bool:
    """Return whether `target` is a name of this function. A package may export it, and a file may have two names."""
    module, _, name = target.partition(":")
    if find(module, name) is kind or name == name_at_home(kind) != kind.__qualname__:
        return True
    return name == kind.__name__ and (module == kind.__module__ or _file_of(module) == _file_of(kind.__module__) != "")


def _is_another(kind: type[Job], target: str) -> bool:
    """Return whether `target` exists in this program's code beside `kind`. This imports nothing."""
    module, _, name = target.partition(":")
    own_file, file = _file_of(kind.__module__), _file_of(module)
    if module == kind.__module__ or (file and file == own_file):  # a main module has two names
        return name != kind.__qualname__ and not _is_same(kind, target) and find(kind.__module__, name) is not None
    if (other := find(module, name)) is not None:
        return isinstance(other, type) and other is not kind
    # A process that is older than its files must not take the new place of its function for a second function.
    return _defines(file, name) and (not own_file or _defines(own_file, kind.__name__))


def _file_of(module: str) -> str:
    """Return the real path of a module's file, or "" if it has none. Its packages are not imported."""
    path = getattr(sys.modules.get(module), "__file__", None)
    if path is None:
        first, *parts = module.split(".")
        with suppress(ImportError, ValueError, KeyError):
            spec = find_spec(first)
            for part in parts:
                spec = spec and PathFinder.find_spec(part, list(spec.submodule_search_locations or ()))
            path = spec and spec.origin
    return os.path.realpath(path) if path else ""


def _defines(file: str, name: str) -> bool:
    try:
        with open(file, encoding="utf-8", errors="replace") as source:
            return bool(re.search(rf"^\s*(async def|def|class)\s+{re.escape(name)}\b", source.read(), re.MULTILINE))
    except OSError:
        return False
