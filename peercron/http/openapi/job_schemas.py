"""JSON schemas of a job's keys: descriptions and limits that their Python types do not express."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import combinations
from typing import Any, Final

from peercron.api.field_types import DURATION, IN_NAMESPACE, JOB_NAME, NAME
from peercron.core import limits
from peercron.jobspec.task_kinds import METHODS

Schema = dict[str, Any]

_DURATION: Final[Schema] = {"type": "string", "pattern": DURATION}
_NAME: Final[Schema] = {"type": "string", "pattern": f"^{NAME}$"}
_KEY: Final[Schema] = {"type": "string", "pattern": f"^{IN_NAMESPACE}$"}
_AT: Final[Schema] = {"type": "string", "format": "date-time"}
_DOTTED: Final = "[A-Za-z_][A-Za-z0-9_]*(\\.[A-Za-z_][A-Za-z0-9_]*)*"
_POSITIVE: Final[Schema] = {"type": "integer", "minimum": 1}
_REFERENCE: Final[Schema] = {
    "type": "object",
    "description": "where the node reads the value: from a file, an environment variable or a systemd credential",
    "properties": {key: {"type": "string", "minLength": 1} for key in ("file", "env", "credential")},
    "minProperties": 1,
    "maxProperties": 1,
    "additionalProperties": False,
}
_PLAIN: Final[Schema] = {"type": ["string", "number", "boolean"]}


def _described(description: str, rule: Mapping[str, Any] | None = None) -> Schema:
    return {"description": description, **(rule or {})}


_JOB: Final[Mapping[str, Schema]] = {
    "name": _described("unique in its namespace", {"type": "string", "pattern": f"^{JOB_NAME}$"}),
    "owner": _described(
        "who manages the job; `apply` with `prune` deletes only jobs with the same `owner` as the file",
        {"type": "string", "maxLength": 512},
    ),
    "namespace": _NAME,
    "description": _described("for people", {"type": "string", "maxLength": limits.DESCRIPTION_LENGTH_MAX}),
    "tags": _described("labels for people and for selecting jobs", {"type": "array", "maxItems": limits.TAGS_MAX}),
    "schedule": _described("cron expression with five fields, or six with seconds first", {"type": "string"}),
    "every": _described("time between slots, counted from `anchor` or from 1970-01-01 00:00 in `timezone`", _DURATION),
    "at": _described("run once, at this instant", _AT),
    "anchor": _AT,
    "when": _described("run each time this condition becomes true", {"type": "string"}),
    "webhook": _described("run at each POST /v1/hooks/{name}"),
    "webhook_secret": _REFERENCE,
    "on": _described(
        "what starts a run: a port or URL that goes down or comes up, a file that appears or disappears, an event, or"
        " a new item in a queue"
    ),
    "command": _described("a program and its arguments", {"type": "array", "minItems": 1}),
    "shell": _described("command line for /bin/sh -c", {"type": "string", "pattern": r"\S"}),
    "http": _described("an HTTP call"),
    "tcp": _described("a TCP connection: what to send, and what the response must contain"),
    "class": _described("Python class, as module:Class", {"type": "string", "pattern": f"^{_DOTTED}:{_DOTTED}$"}),
    "memory_max": _described("memory that all processes of an attempt may use together", {"type": "string"}),
    "background": _described("what happens to processes that are alive when the command exits"),
    "processes_max": _POSITIVE | {"maximum": limits.PROCESSES_MAX_MAX},
    "params": _described(
        "values for each run; a request can override them",
        {"type": "object", "additionalProperties": _PLAIN, "maxProperties": limits.PARAMS_MAX},
    ),
    "timezone": {"type": "string"},
    "timeout": _described("kill an attempt after this time; 0s: never", _DURATION),
    "overlap": _described("what to do with a slot while an earlier run is live"),
    "misfire": _described("what to do with slots that no node could start in time"),
    "mode": _described("how the nodes share the job"),
    "nodes": _described("nodes that may run the job; empty: all", {"type": "array", "uniqueItems": True}),
    "slice": _described("in mode slice: length of a node's turn", _DURATION),
    "on_absent": _described("in mode slice: what to do with the slots of a node that is down"),
    "env": _described(
        "environment variables; each value is text, or an object that says where the node reads the value",
        {"type": "object", "additionalProperties": {"anyOf": [{"type": "string"}, _REFERENCE]}},
    ),
    "cwd": _described("an absolute path", {"type": "string", "pattern": "^/"}),
    "kill_grace": _described("time between SIGTERM and SIGKILL", _DURATION),
    "on_disconnect": _described("what to do with a live attempt if its node loses the cluster"),
    "jitter": _described("maximum delay of a slot; the actual delay is random but reproducible", _DURATION),
    "checks": {"type": "array", "maxItems": limits.CHECKS_PER_JOB_MAX},
    "failback_after": _described(
        "in mode standby: how long a preferred node must be healthy before the job returns to it", _DURATION
    ),
    "after": _described("run after these jobs", {"type": "array", "maxItems": limits.AFTER_MAX}),
    "flow": _described(
        "settings of the flows that this job begins: whether they may overlap, and when they are reported as late"
    ),
    "keep": _described(
        "limits for the job's history and outputs; for this job, `history` overrides the node option --keep-history,"
        " and `output` overrides --keep-output"
    ),
    "pool": _described("the pool that limits how many attempts run at the same time"),
    "lock": _described("lock that each attempt holds; a run waits for it", _KEY),
    "queue": _described(
        "run the job once for each item of this queue; in mode queue, each slot of the job adds an item to it", _KEY
    ),
    "where": _described(
        "run only on nodes for which this expression is true", {"type": "string", "maxLength": limits.WHERE_LENGTH_MAX}
    ),
    "losers": _described("in mode contend: what the other nodes do after one node has succeeded"),
    "count": _described("in mode parallel: run on this many nodes, instead of on all", _POSITIVE),
    "order": _described("in mode parallel: only these nodes run the job, one after another, in this order"),
    "sync": _described("in mode parallel: all nodes wait for each other and start together"),
    "quorum": _described("in mode parallel: how many nodes must succeed"),
    "paused": _described("whether the job is paused; missing or null in a request: no change"),
}
_CHECKED: Final[dict[str, Schema]] = {
    "interval": _DURATION,
    "timeout": _DURATION,
    "rise": _described("healthy after this many successes in a row", _POSITIVE | {"maximum": limits.CHECK_STREAK_MAX}),
    "fall": _described("unhealthy after this many failures in a row", _POSITIVE | {"maximum": limits.CHECK_STREAK_MAX}),
}
_RULES: Final[Mapping[str, Mapping[str, Schema]]] = {
    "MisfireTable": {
        "window": _DURATION,
        "max": _POSITIVE | {"maximum": limits.MISFIRE_REPLAY_MAX},
    },
    "FlowTable": {
        "overlap": _described("what a new flow does while an earlier one is live; null: both run"),
        "within": _described("a flow that takes longer than this is reported as a problem; 0s: no limit", _DURATION),
    },
    "RetryTable": {
        "max": {"type": "integer", "minimum": 0, "maximum": limits.RETRIES_MAX},
        "base": _DURATION,
        "cap": _DURATION,
    },
    "ConcurrencyTable": {key: {"type": "integer", "minimum": 0} for key in ("per_node", "per_job")},
    "TcpTable": {"port": _POSITIVE | {"maximum": 65_535}},
    "HttpTable": {"method": {"type": "string", "enum": [*METHODS, None]}, "url": {"type": "string", "format": "uri"}},
    "CheckTable": _CHECKED
    | {"observers": _described("how many nodes must find the port unreachable; 0: a majority", {"minimum": 0})},
    "OnTable": _CHECKED,
}
#: A job has exactly one of the tasks and at most one of the triggers. A key that is null or false does not count.
_TASKS: Final = ("command", "shell", "http", "tcp", "class")
_TRIGGERS: Final = ("schedule", "every", "at", "when", "webhook", "on")


def _add_rules(schema: Schema, rules: Mapping[str, Schema]) -> None:
    """Add rules to the properties of an object's schema."""
    properties = schema["properties"]
    for key, rule in rules.items():
        properties[key] = _with_rule(properties[key], rule)


def _with_rule(prop: Schema, rule: Schema) -> Schema:
    """Return the schema of a property with an added rule. The rule does not apply to null."""
    extra = {key: value for key, value in rule.items() if key not in ("type", "description")}
    if "anyOf" in prop and "type" in rule:
        types = [each | extra if each.get("type") == rule["type"] else each for each in prop["anyOf"]]
        prop, extra = prop | {"anyOf": types}, {}
    description = {"description": rule["description"]} if "description" in rule else {}
    return prop | description | extra


def _of_job(schema: Schema) -> None:
    _add_rules(schema, _JOB)
    schema["oneOf"] = [_has(task) for task in _TASKS]
    schema["not"] = {"anyOf": [{"allOf": [_has(one), _has(other)]} for one, other in combinations(_TRIGGERS, 2)]}


def _has(key: str) -> Schema:
    return {"required": [key], "properties": {key: {"not": {"enum": [None, False]}}}}


def _as_patch(schema: Schema) -> None:
    """Adapt the schema to a merge patch: nothing is required, null removes a key, nested objects are merged too."""
    _add_rules(schema, _JOB)
    schema["properties"] = {key: _patched(prop) for key, prop in schema["properties"].items()}


def _patched(prop: Schema) -> Schema:
    about: Schema = {"description": prop["description"]} if "description" in prop else {}
    branches = [each for each in prop.get("anyOf", [prop]) if each.get("type") != "null"]
    return about | {"anyOf": [*map(_bare, branches), {"type": "null"}]}


def _bare(branch: Schema) -> Schema:
    if "$ref" in branch and _is_table(branch["$ref"]):
        return {"type": "object"}
    return {key: value for key, value in branch.items() if key not in ("default", "description")}


def _always_with_status(schema: Schema) -> None:
    """Mark the key `expect.status` of an HTTP job as required, because the API always includes it when it shows a job.

    A client may still leave the key out when it defines a job. The job then accepts any 2xx status.
    """
    schema["required"] = ["status"]


def _is_table(reference: str) -> bool:
    return reference.endswith("Table")


def _refinements() -> Iterator[tuple[str, Callable[[Schema], None]]]:
    yield from ((name, _of_job) for name in ("JobTable", "JobPut", "JobView"))
    yield "JobPatch", _as_patch
    yield "ExpectResponseTable", _always_with_status
    for name, rules in _RULES.items():
        yield name, partial(_add_rules, rules=rules)


#: Name of a type -> function that refines its schema.
REFINED: Final[Mapping[str, Callable[[Schema], None]]] = dict(_refinements())
