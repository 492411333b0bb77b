"""The results of earlier steps of a flow, as a run gets them."""

from __future__ import annotations

import json
import re

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run


def earlier_results(state: ClusterState, run: Run) -> str | None:
    """Return the results of the steps of the run's flow as a JSON object, job -> result.

    Steps without a result are left out. Returns None if the run belongs to no flow.

    A job of the run's namespace is listed by its name, a job of another namespace by its whole key. A shard gets the
    results of its parent's flow.
    """
    flow_id = state.runs[run.parent].flow if run.parent in state.runs else run.flow
    if flow_id not in state.flows:
        return None
    namespace = run.job_key.partition("/")[0] + "/"
    found = [
        f"{json.dumps(key.removeprefix(namespace))}:{step.result}"
        for key, step in state.flow_steps[flow_id].items()
        if step.result
    ]
    return "{" + ",".join(found) + "}"


def result_variables(results: str | None) -> dict[str, str]:
    """Return environment variables for the values in the results. Lists, objects and texts with NUL are left out.

    >>> result_variables('{"extract":{"rows":5,"files":["a"]},"clean-a":{"ok":true}}')
    {'PEERCRON_FROM_EXTRACT_ROWS': '5', 'PEERCRON_FROM_CLEAN_A_OK': 'true'}
    """
    if results is None or results == "{}":
        return {}
    return {
        re.sub(r"[^A-Z0-9_]", "_", f"PEERCRON_FROM_{step}_{name}".upper()): _text(value)
        for step, values in json.loads(results).items()
        for name, value in values.items()
        if not isinstance(value, dict | list) and "\0" not in _text(value)
    }


def _text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value)
