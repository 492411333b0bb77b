"""Validation of tasks: commands, job classes, HTTP requests and TCP exchanges."""

from __future__ import annotations

from json import loads

from peercron.core import rules
from peercron.core.limits import (
    ADDRESS_LENGTH_MAX,
    ARGUMENT_BYTES_MAX,
    CONTAINER_MOUNTS_MAX,
    ENV_ENTRIES_MAX,
    JSON_DEPTH_MAX,
    MEMORY_BYTES_MAX,
    NAME_LENGTH_MAX,
    PATH_LENGTH_MAX,
    TARGET_LENGTH_MAX,
    URL_LENGTH_MAX,
)
from peercron.core.model.task_kinds import (
    SCRIPT_NAME_BYTES_MAX,
    SETTINGS_OF_HOST,
    ApplicationTask,
    Background,
    ClassTask,
    CommandTask,
    Container,
    EnvEntry,
    HttpTask,
    Reference,
    SecretSource,
    Task,
    TcpTask,
    is_valid_script_name,
)
from peercron.core.portable_text import is_printable, is_too_deep
from peercron.core.reasons import coded
from peercron.core.validation.application_jobs import flaw_of_application_task
from peercron.first_use import lazy_pattern

_DOTTED = r"[A-Za-z_][A-Za-z0-9_]*(?:\.[A-Za-z_][A-Za-z0-9_]*)*"
#: Matches `module:Class`, with ASCII names only. Python versions differ in the non-ASCII characters that they allow in
#: names, and members may run different versions.
_TARGET = lazy_pattern(f"{_DOTTED}:{_DOTTED}")
_METHOD = lazy_pattern(r"[A-Z]{1,16}")
_AMOUNT = "(?:[0-9]{1,18}|unlimited)"
_RESOURCE = "(?:as|core|cpu|data|fsize|locks|memlock|msgqueue|nofile|nproc|rss|rtprio|sigpending|stack)"
_LIMIT = f"(?:umask=0?[0-7]{{3}}|priority=-?[0-9]{{1,2}}|{_RESOURCE}=(?:{_AMOUNT}|{_AMOUNT}?:{_AMOUNT}?))"
_CRON_SETTINGS = lazy_pattern(f"{SETTINGS_OF_HOST}|{_LIMIT}(?: {_LIMIT}){{0,15}}")

_IMAGE = lazy_pattern(r"[A-Za-z0-9\[][A-Za-z0-9._:/@+\[\]-]*")
_MOUNT = lazy_pattern(r"(/[^:]*|[A-Za-z0-9][A-Za-z0-9_.-]+):/[^:]*(:[A-Za-z]+(,[A-Za-z]+)*)?")
_WORD = lazy_pattern(r"([A-Za-z0-9_][!-~]*)?")


def flaw_of_task(task: Task, level: int) -> str:
    """Return the first problem with the task as a reason code, or an empty text."""
    match task:
        case CommandTask():
            return _flaw_of_command(task) or flaw_of_reference("env_file", task.env_file, level)
        case HttpTask():
            return _flaw_of_http(task, level) or _flaw_of_http_references(task, level)
        case ApplicationTask():
            return flaw_of_application_task(task, level)
        case TcpTask():
            return _flaw_of_tcp(task, level)
        case ClassTask():
            return _flaw_of_class(task) or flaw_of_reference("env_file", task.env_file, level)


def _flaw_of_command(task: CommandTask) -> str:
    if task.script_name and not is_valid_script_name(task.script_name):
        return coded("invalid_script_name", SCRIPT_NAME_BYTES_MAX)
    if task.is_of_crontab and not (task.argv or task.shell):
        return coded("allowed_only_with", "crontab", "command or shell")
    if task.cron_settings and not task.is_of_crontab:
        return coded("allowed_only_with", "cron_settings", "crontab = true")
    if task.cron_settings and not _CRON_SETTINGS.fullmatch(task.cron_settings):
        return coded("invalid_cron_settings")
    if task.script:
        if task.argv or task.shell or task.container is not None:
            return coded("one_command")
        if flaw := _flaw_of_texts("script, cwd, user", (task.script, task.cwd, task.user), task.env):
            return flaw
    elif task.container is not None:
        if task.argv or task.shell or task.cwd or task.user or task.background is Background.KEEP:
            return coded("container_with_command")
        if flaw := flaw_of_container(task.container) or _flaw_of_texts("container", task.container.texts, task.env):
            return flaw
    elif bool(task.argv) == bool(task.shell):
        return coded("one_command")
    if task.argv and not task.argv[0]:
        return coded("empty_program")
    if not 0 <= task.memory_max_bytes <= MEMORY_BYTES_MAX:
        return coded("memory_max_range", MEMORY_BYTES_MAX)
    return _flaw_of_texts("command, shell, cwd, user", (*task.argv, task.shell, task.cwd, task.user), task.env)


def _flaw_of_class(task: ClassTask) -> str:
    if len(task.target) > TARGET_LENGTH_MAX or _TARGET.fullmatch(task.target) is None:
        return coded("invalid_class", task.target[:NAME_LENGTH_MAX])
    if not 0 <= task.memory_max_bytes <= MEMORY_BYTES_MAX:
        return coded("memory_max_range", MEMORY_BYTES_MAX)
    return _flaw_of_texts("cwd", (task.cwd,), task.env)


def _flaw_of_texts(keys: str, own: tuple[str, ...], env: tuple[EnvEntry, ...]) -> str:
    """Check the texts and the environment of a task. `keys`: the keys of these texts in jobs.toml, for messages."""
    texts = (*own, *(entry.value for entry in env))
    if any("\0" in text for text in texts):
        return coded("nul_in_text", keys)
    size = sum(len(text.encode()) for text in texts)
    if size > ARGUMENT_BYTES_MAX:
        return coded("too_many_bytes_together", f"{keys}, env", size, ARGUMENT_BYTES_MAX)
    if len(env) > ENV_ENTRIES_MAX:
        return coded("too_many_env", len(env), ENV_ENTRIES_MAX)
    names = [entry.name for entry in env]
    if any(not name or "=" in name or "\0" in name or len(name) > NAME_LENGTH_MAX for name in names):
        return coded("invalid_env_name", NAME_LENGTH_MAX)
    return coded("repeated_env_name") if len(set(names)) < len(names) else ""


def _flaw_of_tcp(task: TcpTask, level: int) -> str:
    if not 0 < len(task.host) <= ADDRESS_LENGTH_MAX or not is_printable(task.host, level) or " " in task.host:
        return coded("invalid_tcp_host", ADDRESS_LENGTH_MAX)
    if not 0 < task.port < 65_536:
        return coded("number_range", "tcp.port", 1, 65_535)
    size = len(task.send) + len(task.expect)
    if size > ARGUMENT_BYTES_MAX:
        return coded("too_many_bytes_together", "tcp.send, tcp.expect", size, ARGUMENT_BYTES_MAX)
    return ""


def _flaw_of_http(task: HttpTask, level: int) -> str:
    if _METHOD.fullmatch(task.method) is None:
        return coded("invalid_http_method", task.method[:NAME_LENGTH_MAX])
    is_url = (
        task.url.startswith(("http://", "https://"))
        and len(task.url) <= URL_LENGTH_MAX
        and is_printable(task.url, level)
    )
    if not (is_url if task.url_reference is None else not task.url):
        return coded("invalid_url", "http.url", URL_LENGTH_MAX)
    size = len(task.body) + sum(len(name.encode()) + len(value.encode()) for name, value in task.headers)
    if size > ARGUMENT_BYTES_MAX:
        return coded("too_many_bytes_together", "http.body, http.headers", size, ARGUMENT_BYTES_MAX)
    printable = all(name and is_printable(name + value, level) for name, value in task.headers)
    if len(task.headers) > ENV_ENTRIES_MAX or not printable:
        return coded("invalid_http_headers", ENV_ENTRIES_MAX)
    if len(task.expect_status) > 500 or not all(100 <= status <= 599 for status in task.expect_status):
        return coded("invalid_http_statuses", "http.expect")
    size = len(task.expect_body.encode()) + len(task.expect_json.encode())
    if size > ARGUMENT_BYTES_MAX:
        return coded("too_many_bytes_together", "http.expect.body, http.expect.json", size, ARGUMENT_BYTES_MAX)
    if level in rules.PORTABLE_TEXT and is_too_deep(task.expect_json):
        return coded("http_json_too_deep", JSON_DEPTH_MAX)
    if task.expect_json and not _is_json(task.expect_json):
        return coded("invalid_http_json")
    if task.ca and (not task.ca.startswith("/") or not is_printable(task.ca, level) or len(task.ca) > PATH_LENGTH_MAX):
        return coded("invalid_http_ca", PATH_LENGTH_MAX)
    return ""


def _flaw_of_http_references(task: HttpTask, level: int) -> str:
    names = [header.name for header in task.header_references]
    are_valid = all(0 < len(name) <= NAME_LENGTH_MAX and is_printable(name, level) for name in names)
    if len(names) + len(task.headers) > ENV_ENTRIES_MAX or not are_valid:
        return coded("invalid_http_headers", ENV_ENTRIES_MAX)
    size = sum(
        len((each.name + each.reference.value + each.reference.prefix).encode()) for each in task.header_references
    )
    if size > ARGUMENT_BYTES_MAX:
        return coded("too_many_bytes_together", "http.headers", size, ARGUMENT_BYTES_MAX)
    flaws = (flaw_of_reference(f"http.headers.{each.name}", each.reference, level) for each in task.header_references)
    return flaw_of_reference("http.url", task.url_reference, level) or next(filter(None, flaws), "")


def _is_json(text: str) -> bool:
    try:
        loads(text)
    except (ValueError, RecursionError):
        return False
    return True


def flaw_of_container(container: Container) -> str:
    """Return the first problem with the container as a reason code, or an empty text."""
    if not _IMAGE.fullmatch(container.image):
        return coded("invalid_image", container.image[:NAME_LENGTH_MAX])
    if len(container.mounts) > CONTAINER_MOUNTS_MAX:
        return coded("too_many_mounts", len(container.mounts), CONTAINER_MOUNTS_MAX)
    for mount in container.mounts:
        if not _MOUNT.fullmatch(mount):
            return coded("invalid_mount", mount[:NAME_LENGTH_MAX])
    if not _WORD.fullmatch(container.network):
        return coded("invalid_container_network", container.network[:NAME_LENGTH_MAX])
    if not _WORD.fullmatch(container.user):
        return coded("invalid_container_user", container.user[:NAME_LENGTH_MAX])
    if container.workdir and not container.workdir.startswith("/"):
        return coded("invalid_container_workdir", container.workdir[:NAME_LENGTH_MAX])
    return ""


# Validation of references to secrets.


def flaw_of_reference(key: str, reference: Reference | None, level: int) -> str:
    """Return the problem with the reference as a reason code, or an empty text. `key` is its key in jobs.toml."""
    if reference is None:
        return ""
    texts = (reference.value, reference.prefix, "".join(f"{name} " for name in reference.masked_names))
    is_valid = all(len(text) <= URL_LENGTH_MAX and is_printable(text, level) for text in texts) and reference.value
    return "" if is_valid and reference.source is not SecretSource.LITERAL else coded("invalid_reference", key)
