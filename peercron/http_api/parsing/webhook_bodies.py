"""Reads a webhook call: the fields of a form, the event's name and id, and the params for the run."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl

from peercron.core.limits import (
    EVENT_TEXT_LENGTH_MAX,
    LEFT_OUT_NAMED_MAX,
    NAME_LENGTH_MAX,
    PARAMS_BYTES_MAX,
    PARAMS_MAX,
)
from peercron.core.model.jobs import Definition
from peercron.core.model.params import Params, flaw, variable
from peercron.core.model.task_kinds import CommandTask, HttpTask, Task
from peercron.core.queries.runs.incoming_payloads import forwards_payload
from peercron.core.reasons import split_flaw
from peercron.core.validation.params import flaw_of_run, only_declared
from peercron.errors import ConfigError, Problem
from peercron.formats.jobspec.written_values import spelled_json
from peercron.http_api.parsing.webhook_signatures import STANDARD, STRIPE
from peercron.http_api.responses.errors import BadRequest

FORM: Final = "application/x-www-form-urlencoded"
#: The field of a form in which GitHub and Gitea send their JSON.
JSON_FIELD: Final = "payload"
#: How many fields a form may have.
FORM_FIELDS_MAX: Final = 1_000
#: If a body has more fields than this, only those with the shortest values can become params of the run.
FIELDS_CONSIDERED_MAX: Final = 1_000
#: Maximum size of the params that an HTTP job gets from a service like GitHub. The job sends its params as headers, and
#: many servers accept only 8 KiB of headers.
HEADER_PARAMS_BYTES_MAX: Final = 4 * 1024
#: Headers that name the event: those of GitHub, GitLab, Gitea, Gogs and Bitbucket. Gitea and Forgejo also send
#: GitHub's header.
EVENT_HEADERS: Final = ("X-GitHub-Event", "X-Gitlab-Event", "X-Gitea-Event", "X-Gogs-Event", "X-Event-Key")
#: Headers with an id that stays the same when the event is sent again. GitLab uses Idempotency-Key.
_ID_HEADERS: Final = ("X-GitHub-Delivery", "webhook-id", "Idempotency-Key", "X-Gitea-Delivery", "X-Gogs-Delivery")


class Event(NamedTuple):
    """The name and the id of an event. Each is "" if the sender did not give it."""

    name: str
    id: str


class FittingParams(NamedTuple):
    params: Params
    #: Names of the fields that are not among the params. At most LEFT_OUT_NAMED_MAX.
    left_out: tuple[str, ...]


def read_form(body: bytes) -> dict[str, str]:
    """Return the fields of a form. Slow for a large form. Raises BadRequest if it is not UTF-8 or has too many fields.

    >>> read_form(b"ref=main&by=J%C3%B6rg+K.")
    {'ref': 'main', 'by': 'Jörg K.'}
    """
    try:
        pairs = parse_qsl(body.decode(), keep_blank_values=True, errors="strict", max_num_fields=FORM_FIELDS_MAX)
    except UnicodeDecodeError:
        raise BadRequest("body", "is not a form in UTF-8") from None
    except ValueError:
        raise BadRequest("body", f"must have at most {FORM_FIELDS_MAX} fields") from None
    return dict(pairs)


def json_in_form(body: bytes) -> bytes:
    """Return the JSON that GitHub and Gitea send in the form field `payload`, or b"" if the body has no such field."""
    try:
        return read_form(body).get(JSON_FIELD, "").encode()
    except BadRequest:
        return b""


def read_event(headers: Mapping[str, str], fields: Mapping[str, Any]) -> Event:
    """Return the event's name and id. Most senders use headers; Stripe and Standard Webhooks also use the body."""
    name = next((headers[header] for header in EVENT_HEADERS if header in headers), "")
    event_id = next((headers[header] for header in _ID_HEADERS if header in headers), "")
    if not name and (STRIPE in headers or STANDARD in headers):
        name, event_id = fields.get("type", ""), event_id or fields.get("id", "")
    return Event(_short(name), _short(event_id))


def params_of_call(
    fields: Mapping[str, Any], definition: Definition, named: Collection[str], *, of_service: bool, is_signed: bool
) -> FittingParams:
    """Return the params of a webhook call. Raises ConfigError if the job refuses them.

    A job that declares its params refuses other fields. With `of_service`, they are left out instead, because the user
    cannot choose what a service sends. A declared param is never left out: the run would get its default. Nor is one
    of `named`, the params that the job or a later step has.
    """
    if not definition.declared_params:
        fitting = fitting_params(fields, definition.task, named, of_service=of_service, is_signed=is_signed)
        if not (named or of_service or is_signed or _gets_body(definition.task)):
            _refuse_unless_taken(
                [name for name, value in fields.items() if not isinstance(value, dict | list)], fitting
            )
        wanted = set(map(variable, named))
        _refuse_unless_taken([name for name in fields if name.isascii() and variable(name) in wanted], fitting)
        return fitting
    given = only_declared(definition, all_params(fields)) if of_service else all_params(fields)
    if problem := flaw_of_run(definition, given):
        raise ConfigError([Problem(*split_flaw(problem))])
    taken = dict(given)
    left_out = [name[:NAME_LENGTH_MAX] for name in fields if name not in taken]
    return FittingParams(given, tuple(left_out[:LEFT_OUT_NAMED_MAX]))


def _gets_body(task: Task) -> bool:
    """Return whether a field that is no param cannot pass for an empty one: the task works with the body."""
    return not isinstance(task, CommandTask | HttpTask) or forwards_payload(task)


def _refuse_unless_taken(names: Iterable[str], fitting: FittingParams) -> None:
    taken = dict(fitting.params)
    if (name := next((each for each in names if each not in taken), None)) is not None:
        limits = f"at most {PARAMS_MAX} params with {PARAMS_BYTES_MAX} bytes, no NUL, and for an HTTP job no line break"
        advice = "send less, or read the field from the body, and list only other names in the job's `params`"
        raise ConfigError([Problem(f"params.{name[:NAME_LENGTH_MAX]}", f"cannot be a param: {limits}; {advice}")])


def fitting_params(
    fields: Mapping[str, Any], task: Task, named: Collection[str], *, of_service: bool, is_signed: bool
) -> FittingParams:
    """Return the fields that are valid as params for this task.

    If they are too many or too large, those in `named` are kept first, and then those with the shortest values.

    Raises ConfigError if a field's name is invalid for a param. With `of_service` or `is_signed`, such a field is left
    out instead: services name an event or sign their calls, and the user cannot rename their fields.
    """
    given = [(name, _as_text(value)) for name, value in fields.items()]
    taken, variables = set[str](), set[str]()
    room = most = HEADER_PARAMS_BYTES_MAX if of_service and isinstance(task, HttpTask) else PARAMS_BYTES_MAX
    wanted = set(map(variable, named))
    for name, value in sorted(given, key=lambda pair: (variable(pair[0]) not in wanted, len(pair[1])))[
        :FIELDS_CONSIDERED_MAX
    ]:
        problem = flaw(((name, ""),), task)
        if problem and not (of_service or is_signed):
            raise ConfigError([Problem(*split_flaw(problem))])
        size = len(f"{name}{value}".encode(errors="surrogatepass"))
        spare = PARAMS_BYTES_MAX - most if variable(name) in wanted else 0
        if problem or flaw(((name, value),), task) or variable(name) in variables or size > room + spare:
            continue
        if len(taken) == PARAMS_MAX:
            break
        taken.add(name)
        variables.add(variable(name))
        room -= size
    left_out = [name[:NAME_LENGTH_MAX] for name, _ in given if name not in taken]
    return FittingParams(tuple([pair for pair in given if pair[0] in taken]), tuple(left_out[:LEFT_OUT_NAMED_MAX]))


def all_params(fields: Mapping[str, Any]) -> Params:
    """Return all fields as params. The cluster refuses the call if one of them cannot be a param."""
    return tuple([(name, _as_text(value)) for name, value in fields.items()])


def _as_text(value: Any) -> str:
    """Return a value as a run gets it: text as it is, anything else as JSON with the sender's spelling of numbers."""
    return value if isinstance(value, str) else spelled_json(value)


def _short(text: Any) -> str:
    """Return an event's name or id, cut to the maximum length, or "" if the value is not printable text."""
    return text[:EVENT_TEXT_LENGTH_MAX] if isinstance(text, str) and text.isprintable() else ""
