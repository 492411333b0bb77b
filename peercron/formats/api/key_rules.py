"""The forms and limits of the keys of a job as JSON Schema, for the OpenAPI document and for editors."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from peercron.formats.api.field_types import IN_NAMESPACE, JOB_NAME, NAME
from peercron.formats.jobspec.inner_tables import ParamTable, ReferenceTable
from peercron.formats.jobspec.keys import Form, Key
from peercron.formats.jobspec.schema import fields_of

Schema = dict[str, Any]

_DOTTED: Final = "[A-Za-z_][A-Za-z0-9_]*(\\.[A-Za-z_][A-Za-z0-9_]*)*"
_REFERENCE: Final[Schema] = {
    "type": "object",
    "description": "where the node reads the value: a file, a variable, a systemd credential or a stored secret",
    "properties": {
        name: {"type": "string", "minLength": 1, "description": field.key.description}
        for name, field in fields_of(ReferenceTable).items()
    },
    "minProperties": 1,
    "maxProperties": 1,
    "additionalProperties": False,
}


_OPTIONS: Final[Mapping[str, Schema]] = {
    "prefix": {"type": "string", "description": "text before the value, such as `Bearer `"},
    "mask": {"type": "boolean", "description": "false: the value is no secret, so the output may show it"},
    "mask_only": {
        "type": "array",
        "items": {"type": "string"},
        "minItems": 1,
        "description": "the names of the secret variables; the output may show the other values",
    },
}


def _reference_with(*keys: str) -> Schema:
    """Return the schema of a reference that may have these further keys."""
    options = {key: _OPTIONS[key] for key in keys}
    properties = _REFERENCE["properties"] | options
    one_source = [{"required": [source]} for source in _REFERENCE["properties"]]
    return _REFERENCE | {"properties": properties, "maxProperties": 1 + len(options), "oneOf": one_source}


_TEXT_OR_REFERENCE: Final[Schema] = {"anyOf": [{"type": "string"}, _reference_with("prefix", "mask")]}
PARAM_VALUE: Final[Schema] = {"type": ["string", "number", "boolean"]}
_PARAM_TYPES: Final[Mapping[str, Schema]] = {
    "default": PARAM_VALUE,
    "description": {"type": "string"},
    "choices": {"type": "array", "items": PARAM_VALUE},
    "pattern": {"type": "string"},
    "required": {"type": "boolean"},
}
_DECLARED_PARAM: Final[Schema] = {
    "type": "object",
    "description": ParamTable.__doc__,
    "properties": {
        name: _PARAM_TYPES[name] | {"description": field.key.description, **field.key.limits}
        for name, field in fields_of(ParamTable).items()
    },
    "additionalProperties": False,
}
_FORMS: Final[Mapping[Form, Schema]] = {
    "name": {"pattern": f"^{NAME}$"},
    "job_name": {"pattern": f"^{JOB_NAME}$"},
    "name_in_namespace": {"pattern": f"^{IN_NAMESPACE}$"},
    "class_name": {"pattern": f"^{_DOTTED}:{_DOTTED}$"},
    "reference": {keyword: value for keyword, value in _REFERENCE.items() if keyword != "description"},
    "params": {"additionalProperties": {"anyOf": [PARAM_VALUE, _DECLARED_PARAM]}},
    "declared_params": {"additionalProperties": _DECLARED_PARAM},
    "environment": {"additionalProperties": {"anyOf": [{"type": "string"}, _reference_with("mask")]}},
    "env_file": {"anyOf": [{"type": "string"}, _reference_with("mask", "mask_only")]},
    "headers": {"additionalProperties": _TEXT_OR_REFERENCE},
    "text_or_reference": _TEXT_OR_REFERENCE,
}


def rules_of(key: Key) -> Schema:
    """Return the keywords for the form and the limits of a key. A value None takes back a default of the caller."""
    return (_FORMS[key.form] if key.form else {}) | dict(key.limits)
