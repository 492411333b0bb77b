"""The results of client methods are declared with the same fields as the responses of the HTTP API."""

from __future__ import annotations

import types
from enum import Enum
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints

import msgspec
import pytest
from msgspec import UnsetType

from peercron.client import json_types
from peercron.http.openapi import cluster, flows, jobs, members, runs
from peercron.jobspec.schema import JOB_KEYS

TYPES = (
    members.MemberView,
    cluster.Status,
    runs.AttemptView,
    runs.ShardView,
    runs.PayloadView,
    runs.RunView,
    jobs.LedgerEntry,
    flows.StepView,
    flows.FlowView,
)


def as_text(kind: Any) -> str:
    """Return a type of the HTTP API as the client declares it: without limits, and with text instead of enums."""
    origin, inner = get_origin(kind), get_args(kind)
    if origin is Annotated:
        return as_text(inner[0])
    if origin in (Union, types.UnionType):
        parts = " | ".join(dict.fromkeys(as_text(each) for each in inner if each is not UnsetType))
        return f"NotRequired[{parts}]" if UnsetType in inner else parts
    if origin in (list, dict):
        return f"{origin.__name__}[{', '.join(map(as_text, inner))}]"
    if origin is Literal or (isinstance(kind, type) and issubclass(kind, Enum)):
        return "str"
    return {Any: "JsonValue", type(None): "None"}.get(kind) or str(kind.__name__)


@pytest.mark.parametrize("described", TYPES, ids=lambda kind: kind.__name__)
def test_a_view_has_the_fields_of_the_http_api(described: type[msgspec.Struct]) -> None:
    hints = get_type_hints(described, include_extras=True)
    found = getattr(json_types, described.__name__).__annotations__
    assert {name: hint.__forward_arg__ for name, hint in found.items()} == {
        name: as_text(hints[name]) for name in described.__struct_fields__
    }


def test_a_job_has_the_keys_of_jobs_toml_and_those_of_the_http_api() -> None:
    assert set(json_types.JobView.__annotations__) == {*JOB_KEYS, *jobs.JobView.__struct_encode_fields__}
    assert not json_types.JobDefinition.__required_keys__, "a definition has only the keys that were set"
