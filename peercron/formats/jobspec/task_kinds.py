"""The task of a job: a command, a container, an HTTP call, a TCP exchange or a job class."""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Iterator
from dataclasses import fields, replace
from enum import StrEnum
from typing import Any
from urllib.parse import urlsplit

import msgspec

from peercron.core import limits
from peercron.core.model.task_kinds import (
    ApplicationTask,
    Background,
    ClassTask,
    CommandTask,
    Container,
    EnvEntry,
    HeaderReference,
    HttpTask,
    Reference,
    SecretSource,
    Task,
    TcpTask,
)
from peercron.core.names import is_valid_name
from peercron.core.portable_text import is_printable
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.conversion import unknown_keys
from peercron.formats.jobspec.inner_tables import (
    METHODS,
    ContainerTable,
    ExpectResponseTable,
    ExpectTable,
    HttpTable,
    ReferenceTable,
)
from peercron.formats.jobspec.problems import AddProblem, exactly_one_of
from peercron.formats.jobspec.references import (
    FORMS,
    SECRET_NAME,
    parse_reference,
    render_reference,
    with_references_in_place,
)
from peercron.formats.jobspec.schema import KEYS_OF_TASKS, TASK_KEYS, JobTable, fields_of
from peercron.formats.jobspec.scripts import checked_script
from peercron.system.redaction.credentials import shown_address
from peercron.system.shell.inner_shells import flaw_of_inner_shells
from peercron.system.shell.scripts import DEFAULT_INTERPRETER, interpreter_of
from peercron.units import format_size, parse_size

#: peercron sets the variables with this prefix. They tell a process which run it belongs to, so jobs must not set them.
RESERVED_PREFIX = "PEERCRON_"
_VARIABLE = lazy_pattern(r"[A-Za-z_][A-Za-z0-9_]*")
_CLASS_NAME = lazy_pattern(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)*:[A-Za-z_]\w*(\.[A-Za-z_]\w*)*", re.ASCII)
_KEYS_IN_CONTAINER = {"user": "; use container.user", "cwd": "; use container.workdir"}
#: Messages do not suggest these tasks. Only schedulers write `application`, and only files have `script_file`.
_NOT_OFFERED = ("application", "script_file")
_HEADER = lazy_pattern(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")


def read_task(table: JobTable, add_problem: AddProblem) -> Task:
    given = [key for key in TASK_KEYS if getattr(table, fields_of(JobTable)[key].attribute) is not None]
    if len(given) != 1:
        offered = [key for key in TASK_KEYS if key not in _NOT_OFFERED or key in given]
        add_problem(given[1] if given else "command", exactly_one_of(offered, given))
    for key, tasks in KEYS_OF_TASKS.items():
        if getattr(table, key) not in (None, "") and given and not set(tasks) & set(given):
            hint = _KEYS_IN_CONTAINER.get(key, "") if "container" in given else ""
            hint += '; if it comes from [defaults], give the job user = ""' * (key == "user")
            offered = [task for task in tasks if task not in _NOT_OFFERED]
            add_problem(key, f"allowed only with {' or '.join(offered)}{hint}")
    if table.http is not None:
        return _http(with_references_in_place(table.http, add_problem), add_problem)
    if table.tcp is not None:
        return TcpTask(table.tcp.host, table.tcp.port, table.tcp.send.encode(), table.tcp.expect.encode())
    if (given_task := table.application) is not None:
        return ApplicationTask(**{field.name: getattr(given_task, field.name) for field in fields(ApplicationTask)})
    if table.class_ is not None:
        return _class(table, table.class_, add_problem)
    return _command(table, add_problem)


def render_task(task: Task) -> dict[str, Any]:
    """Return a task as keys of a job. Keys with their default value are left out."""
    match task:
        case CommandTask(argv, shell, env, cwd, user, memory_max_bytes, background):
            table: dict[str, Any] = {"shell": shell} if shell else {"command": list(argv)}
            if task.script:
                table = ({"script_name": task.script_name} if task.script_name else {}) | {"script": task.script}
            if task.container is not None:
                table = {"container": render_container(task.container)}
            table |= _render_environment(env) | _render_env_file(task.env_file)
            table |= {key: text for key, text in (("user", user), ("cwd", cwd)) if text}
            table |= {"crontab": True} if task.is_of_crontab else {}
            table |= {"cron_settings": task.cron_settings} if task.cron_settings else {}
            table |= ({"shared_data": True} if task.shares_data else {}) | _render_memory_max(memory_max_bytes)
            return table | ({} if background is Background.WAIT else {"background": background.name.lower()})
        case ClassTask(target, env, cwd, memory_max_bytes):
            table = {"class": target} | _render_environment(env) | ({"cwd": cwd} if cwd else {})
            return table | _render_env_file(task.env_file) | _render_memory_max(memory_max_bytes)
        case ApplicationTask():
            values = [(field, getattr(task, field.name)) for field in fields(task)]
            return {"application": {field.name: value for field, value in values if value != field.default}}
        case HttpTask():
            return {"http": _render_http(task)}
        case TcpTask(host, port, send, expect):
            texts = {"send": send.decode("utf-8", "replace"), "expect": expect.decode("utf-8", "replace")}
            return {"tcp": {"host": host, "port": port} | {key: text for key, text in texts.items() if text}}


def _render_memory_max(size: int) -> dict[str, Any]:
    return {"memory_max": format_size(size)} if size else {}


# Functions for commands and job classes.


def _command(table: JobTable, add_problem: AddProblem) -> CommandTask:
    argv, shell = table.command or (), table.shell or ""
    if table.command is not None and not (argv and argv[0]):
        add_problem("command", 'must start with a program, like ["python", "report.py"]')
    if table.shell is not None and not shell.strip():
        add_problem("shell", "must not be empty")
    if interpreter_of(shell.lstrip("\ufeff \t\r\n")) != [DEFAULT_INTERPRETER]:
        add_problem("shell", "must not have a #! line, which /bin/sh would ignore; give the text as script")
    for key, texts in (("command", argv), ("shell", (shell,))):
        if any("\0" in text for text in texts):
            add_problem(key, "must not contain a NUL character")
        if (size := sum(len(text.encode()) for text in texts)) > limits.ARGUMENT_BYTES_MAX:
            add_problem(key, f"must have at most {limits.ARGUMENT_BYTES_MAX} bytes; got {size}")
    _check_cwd(table, add_problem)
    if table.shared_data is not None and not table.user and table.container is None:
        add_problem("shared_data", "allowed only with user or container; a job as the node's user always has the data")
    if table.background == "keep" and table.container is not None:
        add_problem("background", "must be wait or kill with container, because no process outlives its container")
    task = CommandTask(
        argv,
        shell,
        _environment(table, add_problem),
        table.cwd or "",
        table.user or "",
        _memory_max(table, add_problem),
        Background[table.background.name] if table.background else Background.WAIT,
        container=read_container(table.container) if table.container is not None else None,
        env_file=_env_file(table, add_problem),
        script=_script(table, add_problem),
        # A client that replaces the script with another task need not know this key.
        script_name=(table.script_name or "") if table.script else "",
        shares_data=bool(table.shared_data),
        is_of_crontab=bool(table.crontab),
        cron_settings=table.cron_settings or "",
    )
    if flaw := flaw_of_inner_shells(task):
        add_problem("container" if task.container else "shell" if shell else "command" if argv else "script", flaw)
    return task


def _script(table: JobTable, add_problem: AddProblem) -> str:
    if table.script_file is not None:
        add_problem(
            "script_file", "a node reads no file for a request; use `peercron apply`, or give the text as script"
        )
    try:
        return checked_script(table.script) if table.script is not None else ""
    except ValueError as error:
        add_problem("script", str(error))
        return ""


def _class(table: JobTable, target: str, add_problem: AddProblem) -> ClassTask:
    if not _CLASS_NAME.fullmatch(target):
        add_problem("class", f'must be a module, a colon and a class, like "acme.jobs:Report"; got {target!r}')
    _check_cwd(table, add_problem)
    env, memory_max_bytes = _environment(table, add_problem), _memory_max(table, add_problem)
    return ClassTask(target, env, table.cwd or "", memory_max_bytes, env_file=_env_file(table, add_problem))


def _env_file(table: JobTable, add_problem: AddProblem) -> Reference | None:
    """Return the job's dotenv file. An empty text turns off the file of [defaults]."""
    given = table.env_file
    if given is None or given == "":
        return None
    if isinstance(given, str) and not given.startswith("/"):
        add_problem("env_file", f"must be an absolute path, because it is read on the nodes; got {given!r:.80}")
        return None
    keys: dict[str, object] = {"file": given} if isinstance(given, str) else given
    file = parse_reference("env_file", keys, add_problem, ("mask", "mask_only"))
    if "mask_only" not in keys:
        return file
    names = keys["mask_only"]
    if not isinstance(names, list) or not names or not all(isinstance(name, str) and name for name in names):
        add_problem("env_file.mask_only", 'must be the names of the secret variables, like ["DB_PASSWORD"]')
        return None
    if file is not None and not file.mask:
        add_problem("env_file.mask_only", "must not stand beside `mask = false`; remove one of them")
        return None
    return file and replace(file, masked_names=tuple(dict.fromkeys(names)))


def _render_env_file(file: Reference | None) -> dict[str, Any]:
    if file is None:
        return {}
    return {"env_file": file.value if file == Reference(SecretSource.FILE, file.value) else render_reference(file)}


def _memory_max(table: JobTable, add_problem: AddProblem) -> int:
    try:
        return parse_size(table.memory_max) if table.memory_max is not None else 0
    except ValueError as error:
        add_problem("memory_max", str(error))
        return 0


def _check_cwd(table: JobTable, add_problem: AddProblem) -> None:
    if table.cwd is not None and not table.cwd.startswith("/"):
        add_problem("cwd", f"must be an absolute path, because the job may run on any node; got {table.cwd!r}")


def _environment(table: JobTable, add_problem: AddProblem) -> tuple[EnvEntry, ...]:
    env = table.env or {}
    if len(env) > limits.ENV_ENTRIES_MAX:
        add_problem("env", f"must have at most {limits.ENV_ENTRIES_MAX} entries; got {len(env)}")
    entries = (entry for name, value in sorted(env.items()) for entry in _entry(name, value, add_problem))
    return tuple(entries)


def _entry(name: str, value: object, add_problem: AddProblem) -> Iterator[EnvEntry]:
    """Check an environment variable, and yield its entry. Yields nothing if the value has none of the allowed forms."""
    key = f"env.{name}"
    if not _VARIABLE.fullmatch(name):
        add_problem(key, "the name must be ASCII letters, digits and underscores, and must not start with a digit")
    if name.startswith(RESERVED_PREFIX):
        add_problem(key, f"the name must not start with {RESERVED_PREFIX}: peercron sets these variables itself")
    mask = True
    if isinstance(value, dict) and "mask" in value:
        mask, value = value["mask"], {word: each for word, each in value.items() if word != "mask"}
        if not isinstance(mask, bool):
            add_problem(f"{key}.mask", "must be true or false")
    if isinstance(value, str | int) and not isinstance(value, bool):
        source, text = SecretSource.LITERAL, str(value)
    elif (reference := read_reference(key, value, add_problem)) is None:
        return
    else:
        source, text = reference
    if "\0" in text or len(text.encode()) > limits.ARGUMENT_BYTES_MAX:
        add_problem(key, f"must have at most {limits.ARGUMENT_BYTES_MAX} bytes and no NUL character")
    yield EnvEntry(name, source, text, mask is not False)


def read_reference(key: str, value: object, add_problem: AddProblem) -> tuple[SecretSource, str] | None:
    """Return where a node finds a secret, or None if the value is invalid."""
    form = f"must be {FORMS}" if key == "webhook_secret" else f"must be text in quotes, a whole number, or {FORMS}"
    if problems := unknown_keys(value, key, ReferenceTable.__struct_fields__):
        add_problem(key, f"{form} ({problems[0]})" if isinstance(value, dict) else form)
        return None
    given = list(value.items()) if isinstance(value, dict) else []
    if len(given) != 1 or not isinstance(given[0][1], str) or not given[0][1]:
        add_problem(key, form)
        return None
    if given[0][0] == "secret" and not is_valid_name(given[0][1]):
        add_problem(f"{key}.secret", SECRET_NAME)
        return None
    return SecretSource(given[0][0]), given[0][1]


def _render_environment(env: tuple[EnvEntry, ...]) -> dict[str, Any]:
    values = {
        entry.name: entry.value
        if entry.source is SecretSource.LITERAL
        else render_reference(Reference(entry.source, entry.value, mask=entry.mask))
        for entry in env
    }
    return {"env": values} if values else {}


# Functions for HTTP calls.


def _http(table: HttpTable, add_problem: AddProblem) -> HttpTask:
    body, headers = _body(table, add_problem)
    method = (table.method or ("POST" if body else "GET")).upper()
    if method not in METHODS:
        add_problem("http.method", f"must be one of {', '.join(METHODS)}; got {table.method!r}")
    url = _text_or_reference("http.url", table.url, add_problem)
    if isinstance(table.url, str):
        _check_url(table.url, add_problem)
    values = {name: _text_or_reference(f"http.headers.{name}", value, add_problem) for name, value in headers.items()}
    for name, value in values.items():
        if not _HEADER.fullmatch(name) or (isinstance(value, str) and not is_printable(value)):
            add_problem(f"http.headers.{name}", "must be a valid header without control characters")
    if len({name.lower() for name in headers}) < len(headers):
        add_problem("http.headers", "must not name a header twice; upper and lower case are the same")
    if len(body) > limits.ARGUMENT_BYTES_MAX:
        add_problem("http", f"the body must have at most {limits.ARGUMENT_BYTES_MAX} bytes; got {len(body)}")
    expect = table.expect if isinstance(table.expect, ExpectResponseTable) else ExpectResponseTable(status=table.expect)
    statuses = read_statuses(expect.status, add_problem, "http.expect")
    if table.ca and not table.ca.startswith("/"):
        add_problem("http.ca", "must be an absolute path, because it is read on the nodes")
    return HttpTask(
        method=method,
        url=url if isinstance(url, str) else "",
        url_reference=url if isinstance(url, Reference) else None,
        headers=tuple((name, value) for name, value in values.items() if isinstance(value, str)),
        header_references=tuple(
            HeaderReference(name, value) for name, value in values.items() if isinstance(value, Reference)
        ),
        body=body,
        expect_status=statuses,
        expect_body=expect.body,
        expect_json=_expected_json(expect.json, add_problem),
        ca=table.ca,
        direct=not table.proxy,
        sends_token=table.send_token is not False,
        shares_token=table.send_token is True,
    )


def _text_or_reference(key: str, value: object, add_problem: AddProblem) -> str | Reference | None:
    if isinstance(value, str | int) and not isinstance(value, bool):
        return str(value)
    return parse_reference(key, value, add_problem, ("prefix", "mask"))


def _expected_json(value: object, add_problem: AddProblem) -> str:
    """Return the JSON that is expected in the response, as text, or "" if `value` is unset or invalid.

    If `value` is a string, it is parsed as JSON. This lets users write null, which TOML does not have.
    """
    if value is msgspec.UNSET:
        return ""
    try:
        parsed = json.loads(value) if isinstance(value, str) else value
    except (ValueError, RecursionError):
        add_problem("http.expect.json", "text must be valid JSON")
        return ""
    return json.dumps(parsed, separators=(",", ":"), default=str)


def _check_url(url: str, add_problem: AddProblem) -> None:
    try:
        parts = urlsplit(url)
        valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        valid = False
    if not valid or not is_printable(url) or " " in url:
        add_problem("http.url", f"must be like http://host:port/path; got {shown_address(url)!r}")


def _body(table: HttpTable, add_problem: AddProblem) -> tuple[bytes, dict[str, object]]:
    """Return the body and the headers. A JSON body always has a Content-Type header."""
    headers = dict(table.headers)
    given = [key for key in ("body", "body_base64") if getattr(table, key) is not None]
    given += ["json"] if table.json is not msgspec.UNSET else []
    if len(given) > 1:
        add_problem(f"http.{given[1]}", f"give only one of {' and '.join(given)}")
    if table.json is not msgspec.UNSET:
        if "content-type" not in {name.lower() for name in headers}:
            headers["Content-Type"] = "application/json"
        try:
            return json.dumps(table.json, separators=(",", ":"), default=str, allow_nan=False).encode(), headers
        except ValueError:
            add_problem("http.json", "must not have inf or nan, which JSON lacks; write them in quotes")
    try:
        return base64.b64decode(table.body_base64 or "", validate=True) or (table.body or "").encode(), headers
    except (binascii.Error, ValueError):
        add_problem("http.body_base64", "must be valid base64")
        return b"", headers


def read_statuses(expect: int | tuple[int, ...] | ExpectTable, add_problem: AddProblem, key: str) -> tuple[int, ...]:
    """Return the expected HTTP statuses, which may be written as a number, a list or {status = …}."""
    status = expect.status if isinstance(expect, ExpectTable) else expect
    statuses = (status,) if isinstance(status, int) else status
    if any(not 100 <= status <= 599 for status in statuses):
        add_problem(key, "must be HTTP statuses from 100 to 599, like 200 or [200, 204]")
    return statuses


def _render_http(task: HttpTask) -> dict[str, Any]:
    url = render_reference(task.url_reference) if task.url_reference else task.url
    table: dict[str, Any] = {"method": task.method, "url": url}
    if task.headers or task.header_references:
        references = {header.name: render_reference(header.reference) for header in task.header_references}
        table["headers"] = dict(task.headers) | references
    if task.body:
        try:
            table["body"] = task.body.decode()
        except UnicodeDecodeError:
            table["body_base64"] = base64.b64encode(task.body).decode()
    statuses = list(task.expect_status)
    content = {"body": task.expect_body} if task.expect_body else {}
    content |= {"json": _rendered_json(task.expect_json)} if task.expect_json else {}
    if content:
        # Write `status` even if it is empty, because programs expect this key.
        table["expect"] = {"status": statuses, **content}
    elif statuses:
        table["expect"] = statuses
    if task.shares_token or not task.sends_token:
        table["send_token"] = task.shares_token
    return table | ({"ca": task.ca} if task.ca else {}) | ({"proxy": False} if task.direct else {})


def _rendered_json(text: str) -> Any:
    """Return a JSON object as a table, and any other JSON as text.

    An object that contains null is also returned as text, because TOML has no null.
    """
    value = json.loads(text)
    return value if isinstance(value, dict) and "null" not in text else text


def read_container(table: ContainerTable) -> Container:
    return Container(**{field.name: getattr(table, field.name) for field in fields(Container)})


def render_container(container: Container) -> dict[str, Any]:
    """Return a container as its table. Keys with their default value are left out."""
    values = {
        field.name: value for field in fields(Container) if (value := getattr(container, field.name)) != field.default
    }
    return {name: _plain(value) for name, value in values.items()}


def _plain(value: object) -> object:
    if isinstance(value, tuple):
        return list(value)
    return value.value if isinstance(value, StrEnum) else value
