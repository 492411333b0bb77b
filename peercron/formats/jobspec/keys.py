"""`Key`: what the type of a key of jobs.toml does not say about it. It stands on the key's field in `schema`.

All other lists of keys follow from these declarations. `python -m tests.style.write_job_keys` writes those that must be
files: the types for type checkers, and the tables of the manual.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import KW_ONLY, field
from typing import Annotated, Any, Literal, get_args, get_origin

from peercron.core.model.policies import Mode
from peercron.first_use import dataclass, lazy_pattern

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
#: The headings of docs/reference/job-keys.md.
Section = Literal[
    "Name and owner",
    "Schedule",
    "Other triggers",
    "Task",
    "Time limits and guarantees",
    "Missed slots and overlap",
    "Retries",
    "Alerts",
    "What is kept",
    "Limits and locks",
    "Nodes",
    "Health checks",
]
_LINK = lazy_pattern(r"\[([^]]+)\]\([^)]+\)")


@dataclass(frozen=True, slots=True, kw_only=True)
class InPython:
    """The key as a keyword of a decorator, and as an attribute of a job class. What is empty follows from its type."""

    #: The type for type checkers, in the names of `jobs.keys`.
    type: str = ""


_BY_TYPE = InPython()


@dataclass(frozen=True, slots=True, eq=False)
class Key:
    """Declares a key, as in `timeout: Annotated[str, Key("kill an attempt after this time", duration=True)]`."""

    #: For the manual, the OpenAPI document and the help in editors. It may have links from docs/reference/job-keys.md.
    meaning: str = ""
    _: KW_ONLY
    #: A value in TOML, and the further keys of the same table that it needs, each as `key = value`.
    example: str = ""
    beside: tuple[str, ...] = ()
    #: What the manual says about the type and the default. Empty: it follows from the field.
    type_text: str = ""
    default_text: str = ""
    #: True: the key stays within the job's team, or the team's workers carry it out. Any other key needs a rule in
    #: `access.rights`, and its cases in tests/teams/definitions.py.
    within_team: bool = False
    #: True: the value is a duration. A number means seconds.
    duration: bool = False
    #: For a table: the key that its short form sets. For example, `retry = 3` is short for `retry = {max = 3}`.
    main_key: str = ""
    #: The form of the value, and its limits as keywords of JSON Schema. The OpenAPI document states them. They are
    #: checked where the key is read, or in `core.validation`, which must also check what other members propose.
    form: Form | None = None
    limits: Mapping[str, Any] = field(default_factory=dict)

    # The remaining facts are only for keys of the job itself, not for those of its tables.

    #: Where the manual lists the key, and the keys of its table.
    section: Section | None = None
    #: The feature level of the release that brought the key. 2 also stands for 1.
    since: int = 2
    #: None: a Python job has no such key.
    python: InPython | None = _BY_TYPE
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

    @property
    def description(self) -> str:
        """Return the meaning without its links, and with `default_text`, for which the manual has a column."""
        is_news = self.default_text not in ("", "none", "required") and "default" not in self.meaning
        return _LINK.sub(r"\1", f"{self.meaning}; default: {self.default_text}" if is_news else self.meaning)


#: A key about which nothing is declared but its type.
PLAIN = Key()


def split_annotation(annotation: Any) -> tuple[Any, Key]:
    """Return the type and the `Key` of a field. A field without a `Key` gets PLAIN."""
    if get_origin(annotation) is not Annotated:
        return annotation, PLAIN
    kind, key = get_args(annotation)
    return kind, key
