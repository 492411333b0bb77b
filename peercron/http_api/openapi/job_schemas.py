"""JSON schemas of a job's keys: adds what each `Key` declares to the schema that msgspec makes of its type."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import combinations
from typing import Final

from peercron.formats.api.field_types import DURATION
from peercron.formats.api.jobs import VIEW_FIELDS
from peercron.formats.api.key_rules import PARAM_VALUE, Schema, rules_of
from peercron.formats.jobspec.inner_tables import ExpectResponseTable, Table
from peercron.formats.jobspec.keys import Key
from peercron.formats.jobspec.resources import RESOURCE_TABLES
from peercron.formats.jobspec.schema import TASK_KEYS, TRIGGER_KEYS, JobTable, fields_of, table_types


def complete_job_view(schemas: Mapping[str, Schema]) -> None:
    """Give the schema of `JobView` the keys as `JobTable` declares them. Its own types of them are less exact."""
    view = schemas["JobView"]
    own = {name: each for name, each in view["properties"].items() if name in {*VIEW_FIELDS, "mode", "paused"}}
    view["properties"] = schemas["JobTable"]["properties"] | own


def show_references_apart(schemas: Mapping[str, Schema]) -> None:
    """Narrow the refined schemas of responses to text; see `formats.jobspec.references.with_references_apart`."""
    view = schemas["JobView"]
    view["properties"]["ping"] = view["properties"]["ping"] | {"anyOf": [{"type": "string"}, {"type": "null"}]}
    defaults = {"type": "object", "additionalProperties": PARAM_VALUE}
    view["properties"]["params"] = view["properties"]["params"] | {"anyOf": [defaults, {"type": "null"}]}
    texts = {"url": {"type": "string"}, "headers": {"type": "object", "additionalProperties": {"type": "string"}}}
    http = schemas["HttpTable"] | {"title": "HttpView", "properties": schemas["HttpTable"]["properties"] | texts}
    view["properties"]["http"] = view["properties"]["http"] | {"anyOf": [http, {"type": "null"}]}
    shown = schemas["JobTable"]["properties"] | {key: view["properties"][key] for key in ("http", "ping", "params")}
    exported = schemas["ExportedJobs"]["properties"]
    exported["jobs"] = exported["jobs"] | {"items": schemas["JobTable"] | {"title": "ExportedJob", "properties": shown}}


def _add_keys(schema: Schema, table: type[Table]) -> None:
    """Add the descriptions and limits of the table's keys to the properties of an object's schema."""
    properties = schema["properties"]
    for name, field in fields_of(table).items():
        properties[name] = _with_key(properties[name], field.key)


def _with_key(prop: Schema, key: Key) -> Schema:
    """Return the schema of a property with the description and the limits of its key. Limits do not apply to null."""
    rule = ({"pattern": DURATION} if key.duration else {}) | rules_of(key)
    rule = {keyword: value for keyword, value in rule.items() if value is not None}
    if "anyOf" in prop:
        prop, rule = (
            prop | {"anyOf": [each if each.get("type") == "null" else each | rule for each in prop["anyOf"]]},
            {},
        )
    return prop | ({"description": key.description} if key.description else {}) | rule


def _of_job(schema: Schema) -> None:
    """Refine the schema of a job. It has exactly one task and at most one trigger; null and false do not count."""
    _add_keys(schema, JobTable)
    schema["oneOf"] = [_has(task) for task in TASK_KEYS]
    schema["not"] = {"anyOf": [{"allOf": [_has(one), _has(other)]} for one, other in combinations(TRIGGER_KEYS, 2)]}


def _has(key: str) -> Schema:
    return {"required": [key], "properties": {key: {"not": {"enum": [None, False]}}}}


def _as_patch(schema: Schema) -> None:
    """Adapt the schema to a merge patch: nothing is required, null removes a key, nested objects are merged too."""
    _add_keys(schema, JobTable)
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
    _add_keys(schema, ExpectResponseTable)
    schema["required"] = ["status"]


def _is_table(reference: str) -> bool:
    return reference.endswith("Table")


def _refinements() -> Iterator[tuple[str, Callable[[Schema], None]]]:
    for table in (*table_types(), *RESOURCE_TABLES.values()):
        yield table.__name__, partial(_add_keys, table=table)
    yield from ((name, _of_job) for name in ("JobTable", "JobPut", "JobView"))
    yield from ((name, _as_patch) for name in ("JobPatch", "JobMove"))
    yield "ExpectResponseTable", _always_with_status


#: Name of a type -> function that refines its schema.
REFINED: Final[Mapping[str, Callable[[Schema], None]]] = dict(_refinements())
