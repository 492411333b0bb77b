"""Dependencies: jobs that run after other jobs.

Within a flow, `queries.flows.next_steps` decides whether a job runs. The rules here are for a job whose upstream jobs
belong to no flow, or to different flows in a cluster that does not pair them by slot yet; see `model.joins`.

Such a job waits until each upstream job has an outcome, and then runs or is
skipped. With require = any_succeeded, the job instead runs after each success of an upstream job, and ignores other
outcomes.

A slot that got no run counts as an outcome only if it was skipped because of an upstream failure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from peercron.core.model.policies import Require
from peercron.core.model.runs import RunState
from peercron.core.reasons import coded
from peercron.core.struct_rows import as_struct

#: Reason code for a job that is skipped as unnecessary. Example: the job runs only after a failure, and all its
#: upstream jobs have succeeded.
NOT_NEEDED = coded("step_not_needed")
#: The reason of a step whose flow a user has dismissed.
DISMISSED = coded("flow_dismissed")
#: A function that takes the key of a job, and returns the keys of the job's upstream jobs.
After = Callable[[str], tuple[str, ...]]


@as_struct
class Heard:
    """The last outcome of an upstream job, and the run that had this outcome."""

    outcome: RunState
    run_id: str


def cycle(keys: Iterable[str], after: After) -> tuple[str, ...]:
    """Return a cycle among the jobs in `keys` and their upstream jobs. Empty: there is no cycle.

    The result begins and ends with the same job.

    >>> cycle(["a"], {"a": ("b",), "b": ("a",)}.__getitem__)
    ('a', 'b', 'a')
    """
    done = set[str]()
    for first in keys:
        path: dict[str, list[str]] = {first: list(after(first))} if first not in done else {}
        while path:
            key, rest = next(reversed(path.items()))
            if not rest:
                done.add(key)
                del path[key]
                continue
            upstream = rest.pop()
            if upstream in path:
                names = list(path)
                return (*names[names.index(upstream) :], upstream)
            if upstream not in done:
                path[upstream] = list(after(upstream))
    return ()


def unmet_requirement(require: Require, heard: Mapping[str, Heard]) -> str:
    """Return why a job must be skipped, or "" if it may run. `heard` has the outcomes of all its upstream jobs."""
    if require is Require.ANY_FAILED and all(result.outcome is RunState.SUCCEEDED for result in heard.values()):
        return NOT_NEEDED
    if require is not Require.ALL_SUCCEEDED:
        return ""
    unsuccessful = [
        f"{key} {result.outcome.value}" for key, result in heard.items() if result.outcome is not RunState.SUCCEEDED
    ]
    return coded("upstream", ", ".join(unsuccessful), require.value) if unsuccessful else ""
