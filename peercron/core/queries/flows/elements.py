"""Runs of a job with `for_each`: they have one shard for each element of a list."""

from __future__ import annotations

import json

from peercron.core.cluster_state import ClusterState
from peercron.core.model.params import Params, merged
from peercron.core.model.runs import Run
from peercron.core.part_names import part_name


def element_of(state: ClusterState, run: Run) -> str | None:
    """Return the element of a live or ended shard. None: the run is no shard, or has no element."""
    elements = state.runs.get(run.parent, run).elements if run.parent else None
    return elements[run.shard] if elements else None


def element_fact(state: ClusterState, run: Run) -> dict[str, str]:
    """Return the fact by which an event names a part. Other runs have none."""
    element = element_of(state, run)
    return {} if element is None else {"element": part_name(element)}


def params_with_element(state: ClusterState, run: Run) -> Params:
    """Return the params of a live run. Those of a shard include its element."""
    parent = state.runs.get(run.parent)
    if parent is None or not parent.elements or run.definition is None or run.definition.for_each is None:
        return run.params
    return merged(run.params, ((run.definition.for_each.param, parent.elements[run.shard]),))


def typed_params_json(state: ClusterState, run: Run) -> str:
    """Return a JSON object with the param of a live shard, and its element as the list had it. Empty: it has none."""
    parent = state.runs.get(run.parent)
    if parent is None or not parent.elements_are_json or run.definition is None or run.definition.for_each is None:
        return ""
    text = element_of(state, run)
    value = text if parent.elements_are_json[run.shard] else json.dumps(text, ensure_ascii=False)
    return f'{{"{run.definition.for_each.param}":{value}}}'
