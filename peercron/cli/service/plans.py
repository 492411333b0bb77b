"""Decides which files an installation needs, and checks its settings. Nothing here changes the host."""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from peercron.cli.service.env_files import read_variables, with_variables
from peercron.cli.service.given_settings import OPTIONS, Given
from peercron.cli.service.host import Host
from peercron.cli.service.unit_files import (
    CREDENTIALS,
    EXAMPLES,
    FOR_OTHER_PROGRAMS,
    MEMBER,
    OPTIONAL_CREDENTIALS,
    SHARED_UNITS,
    SHIPPED,
    UNITS,
    WORKER,
    Service,
    credential_drop_in,
    directives,
    environment,
    rendered,
    shipped,
)
from peercron.errors import ConfigError, PeercronError, Problem
from peercron.system.config.fields import gather
from peercron.system.config.settings import Settings, load
from peercron.system.config.worker_settings import WorkerSettings, load_worker
from peercron.system.host.atomic_files import PRIVATE
from peercron.system.host.file_status import exists

PUBLIC: Final = 0o644
SECRET: Final = CREDENTIALS["secret_file"]
#: The values of these variables may have a password.
SECRET_VARIABLES: Final = frozenset(spec.variable for spec in OPTIONS.values() if spec.is_secret or spec.key == "beat")
#: Lines that the units of earlier releases had. Losing them needs no warning.
_FORMER_LINES: Final = frozenset({("ExitType", "cgroup"), ("ExitType", "main"), ("ProtectClock", "yes")})


class File(NamedTuple):
    path: str
    #: None: the file must not exist.
    content: bytes | None
    mode: int = PUBLIC


@dataclass(slots=True)
class Plan:
    service: Service
    settings: Settings | WorkerSettings
    #: In the order of writing. Each file comes before the one that names it, and goes after it.
    files: list[File] = field(repr=False)
    makes_secret: bool
    warnings: list[str]


def plan_install(host: Host, service: Service, given: Given) -> Plan:
    """Return the files of the service with these settings. Raises ConfigError if its process would refuse them."""
    is_new = not exists(host.path(service.env_file)) and not exists(host.path(f"{UNITS}/{service.unit}"))
    has_data = any(host.path(service.state_folder).glob("*"))
    values, credentials = dict(given.values), dict(given.credentials)
    if service is MEMBER and is_new and not has_data and not values.get("tls_cert"):
        values.setdefault("tls", "auto")
    header = f"# Settings of the {service.noun}. `peercron {service.noun} --help` lists the variables.\n"
    before = host.read_text(service.env_file) if exists(host.path(service.env_file)) else header
    env_text = with_variables(before, {OPTIONS[key].variable: value for key, value in values.items()})
    environ = environment(host, service, env_text)
    _require_effect(host, environ, given)
    if values.get("join") and "peers" not in values and environ.get(OPTIONS["peers"].variable):
        reason = "this host still has --peers from an earlier installation"
        raise ConfigError([Problem("--join", f"{reason}; add --peers '' to remove that setting")])
    key = "secret_file" if service is MEMBER else "token_file"
    source = environ.get(OPTIONS[key].variable, "")
    is_missing = key not in credentials and source == str(host.path(CREDENTIALS[key])) and not os.path.exists(source)
    if is_missing:
        credentials[key] = secrets.token_hex(32).encode() if service is MEMBER else b""
    settings = _checked(host, service, environ, values, credentials)
    if is_missing:
        _require_no_credential(host, settings, has_data=has_data)
    files = [*_credential_files(host, credentials), _env_file(host, service, env_text), *unit_files(host, [service])]
    warnings = list(settings.warnings) if isinstance(settings, Settings) else []
    return Plan(service, settings, files, is_missing and service is MEMBER, warnings)


def _require_effect(host: Host, environ: dict[str, str], given: Given) -> None:
    """Raise ConfigError if a file that people have added would override an option."""
    wanted = given.values | {key: str(host.path(CREDENTIALS[key])) for key in given.credentials}
    problems = [
        Problem(OPTIONS[key].flag, f"{name} is set elsewhere; change it there: see `systemctl cat 'peercron*'`")
        for key, value in wanted.items()
        if value and environ.get(name := OPTIONS[key].variable, value) != value
    ]
    if problems:
        raise ConfigError(problems)


def _checked(
    host: Host, service: Service, environ: dict[str, str], values: dict[str, str], credentials: dict[str, bytes]
) -> Settings | WorkerSettings:
    """Return the settings as the process will read them. New secrets are in files that exist only in memory."""
    from peercron.system.linux import file_in_memory  # imported here, because --help works on every system

    environ = dict(environ)
    with ExitStack() as stack:
        for key, content in credentials.items():
            environ.pop(OPTIONS[key].variable, None)
            if content:
                descriptor = file_in_memory(content)
                stack.callback(os.close, descriptor)
                os.fchmod(descriptor, PRIVATE)
                environ[OPTIONS[key].variable] = f"/proc/self/fd/{descriptor}"
        try:
            return load({}, environ, local=host.is_local) if service is MEMBER else load_worker({}, environ)
        except ConfigError as error:
            labels = {OPTIONS[key].variable: OPTIONS[key].flag for key in (*values, *credentials)}
            raise ConfigError(
                Problem(labels.get(each.path, each.path), re.sub(r"/proc/self/fd/\d+", "the file", each.message))
                for each in error.problems
            ) from None


def _require_no_credential(host: Host, settings: Settings | WorkerSettings, *, has_data: bool) -> None:
    """Raise ConfigError unless this is the first node of a new cluster, or a worker that has joined already."""
    if isinstance(settings, WorkerSettings):
        if has_data or settings.token:
            return
        create = "sudo peercron token create NAME --scope worker --group GROUP"
        raise ConfigError([Problem("--token-file", f"required; create a token on a member: {create}")])
    others = (peer for peer in settings.peers if peer != settings.self_address)
    if settings.join or not settings.bootstrap:
        reason = "this node joins a cluster"
    elif has_data:
        reason = f"{MEMBER.state_folder} has the data of a cluster"
    elif running := next(filter(host.is_listening, others), ""):
        reason = f"{running} runs already, and all nodes need the same secret"
    else:
        return
    remedy = f"add `--secret-file -`, and paste the output of `sudo cat {SECRET}` on a member"
    raise ConfigError([Problem("--secret-file", f"required because {reason}; {remedy}")])


def _credential_files(host: Host, credentials: dict[str, bytes]) -> Iterator[File]:
    for key, path in CREDENTIALS.items():
        if key not in credentials:
            continue
        is_optional, stored = key in OPTIONAL_CREDENTIALS, host.read(path)
        drop_in, lines = credential_drop_in(key)
        if is_optional and not credentials[key]:
            yield from (File(drop_in, None), File(path, None))
            continue
        is_same = stored is not None and stored.strip() == credentials[key]
        yield File(path, stored if is_same else credentials[key] + b"\n", PRIVATE)
        if is_optional:
            yield File(drop_in, lines.encode())


def _env_file(host: Host, service: Service, text: str) -> File:
    path = host.path(service.env_file)
    mode = path.stat().st_mode & 0o777 if exists(path) else PUBLIC
    has_secret = not SECRET_VARIABLES.isdisjoint(read_variables(text))
    return File(service.env_file, text.encode(), mode & ~0o007 if has_secret else mode)


def unit_files(host: Host, services: Iterable[Service]) -> list[File]:
    """Return the units of these services for this interpreter. Raises PeercronError if one is masked."""
    files = []
    for name in (*SHARED_UNITS, *(service.unit for service in services)):
        if os.path.realpath(host.path(f"{UNITS}/{name}")) != os.devnull:
            files.append(File(f"{UNITS}/{name}", rendered(shipped(name), host).encode()))
        elif name not in SHARED_UNITS:
            raise PeercronError(f"{name} is masked; run: systemctl unmask {name}")
    return files


def example_files() -> list[File]:
    return [File(f"{EXAMPLES}/{path.name}", path.read_bytes()) for path in sorted(SHIPPED.glob("*.conf"))]


def files_for_other_programs() -> list[File]:
    texts = {path: shipped(name) for path, name in FOR_OTHER_PROGRAMS.items()}
    return [File(path, text.encode(), 0o755 if text.startswith("#!") else PUBLIC) for path, text in texts.items()]


def lost_keys(host: Host, file: File) -> list[str]:
    """Return the keys of the lines that an installed unit loses by this file, except those that name the programs."""
    if os.path.dirname(file.path) != UNITS:
        return []
    kept = {*directives((file.content or b"").decode()), *directives(shipped(os.path.basename(file.path)))}
    lost = [
        (key, value) for key, value in directives(host.read_text(file.path)) if (key, value) not in kept | _FORMER_LINES
    ]
    ours = r"-m peercron\S*( node| worker)?$|%t/peercron-sendmail$|_FILE=%d/(secret|token)$"
    return list(dict.fromkeys(f"{key}=" for key, value in lost if not re.search(ours, value)))


def data_folder(host: Host, service: Service) -> str:
    return str(gather({}, environment(host, service), service.fields)[0]["data_dir"].value)


def chosen_service(host: Host, *, is_worker: bool, names_members: bool) -> Service:
    """Return the service that a call is about. On a host that has only a worker, --worker may be left out."""
    has_only_worker = exists(host.path(WORKER.env_file)) and not exists(host.path(MEMBER.env_file))
    return WORKER if is_worker or (has_only_worker and not names_members) else MEMBER
