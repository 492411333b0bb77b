"""`Key`: what the type of a key of jobs.toml does not say about it. It stands on the key's field in `schema`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import Annotated, Any, Literal, get_args, get_origin

from peercron.core.model.policies import Mode

#: Forms of values that have a name. The OpenAPI document has a schema for each.
Form = Literal[
    "name",
    "job_name",
    "name_in_namespace",
    "class_name",
    "reference",
    "params",
    "declared_params",
    "environment",
    "env_file",
    "headers",
    "text_or_reference",
]


@dataclass(frozen=True, slots=True, eq=False)
class Key:
    """Declares a key, as in `timeout: Annotated[str, Key("kill an attempt after this time", duration=True)]`."""

    #: For the OpenAPI document, and for the help in editors.
    description: str = ""
    _: KW_ONLY
    #: True: the value is a duration. A number means seconds.
    duration: bool = False
    #: For a table: the key that its short form sets. For example, `retry = 3` is short for `retry = {max = 3}`.
    main_key: str = ""
    #: The form of the value, and its limits as keywords of JSON Schema. The OpenAPI document states them. They are
    #: checked where the key is read, or in `core.validation`, which must also check what other members propose.
    form: Form | None = None
    limits: Mapping[str, Any] = field(default_factory=dict)

    # The remaining facts are only for keys of the job itself, not for those of its tables.

    #: False: [defaults] must not set the key.
    in_defaults: bool = True
    #: A job has exactly one key that is a task, and at most one that is a trigger.
    role: Literal["task", "trigger"] | None = None
    #: The only mode that allows the key. From [defaults], only the jobs in this mode get the key.
    mode: Mode | None = None
    #: The tasks that allow the key. From [defaults], only the jobs with such a task get the key. Empty: all tasks.
    tasks: tuple[str, ...] = ()
    #: The field of `Definition` that has the value: a text, number or boolean as it is, a duration in milliseconds.
    #: Such a key needs no code that reads or renders it. Empty: the module of its part does both.
    stored_as: str = ""


#: A key about which nothing is declared but its type.
PLAIN = Key()


def split_annotation(annotation: Any) -> tuple[Any, Key]:
    """Return the type and the `Key` of a field. A field without a `Key` gets PLAIN."""
    if get_origin(annotation) is not Annotated:
        return annotation, PLAIN
    kind, key = get_args(annotation)
    return kind, key
