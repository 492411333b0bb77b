"""The settings of a worker, read from flags, environment, file and defaults in this order of precedence."""

from __future__ import annotations

import os
import re
import secrets
import socket
import ssl
import tempfile
from collections.abc import Mapping
from dataclasses import field, replace
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from peercron.core.limits import LOST_AFTER_MS_MAX, MEMBERS_MAX, NODE_RUNS_MAX
from peercron.errors import ConfigError, Problem
from peercron.first_use import dataclass
from peercron.system.config.fields import WORKER_FIELDS, gather, misspelt_variables
from peercron.system.config.settings import (
    KEEP_OUTPUT_MS_MIN,
    OUTPUT_BYTES_MAX,
    OUTPUT_BYTES_MAX_MIN,
    ValueReader,
)
from peercron.system.host.private_files import cannot_read
from peercron.system.net.address import is_loopback
from peercron.system.net.forward_proxy import ForwardProxy
from peercron.system.net.node_urls import is_host_alone, node_url
from peercron.system.redaction.credentials import has_ending
from peercron.system.text.decoding import TextError, decode_text

TOKEN_VARIABLE: Final = "PEERCRON_TOKEN"
#: The file in the data directory with the authorities that the worker has learned under `--tls auto`.
AUTHORITIES_FILE: Final = "authorities.pem"
#: A default name has at most this many characters of the host's name.
HOST_NAME_LENGTH_MAX: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerSettings:
    """The settings of a worker. A field without a comment means what it means in `Settings`."""

    #: Base URLs of voters, or of a proxy or a service in front of them.
    addresses: tuple[str, ...]
    name: str
    #: For an ephemeral worker: the directory in which it creates its own.
    data_dir: Path
    #: The worker token is in `token_file`, or else in `token`. Only a worker that has not joined yet needs one.
    token_file: Path | None = None
    token: str = field(default="", repr=False)
    #: The certificate authority for https addresses. None: the one with the token's pin, or those of the system.
    cacert: Path | None = None
    #: True: plain HTTP is allowed beyond loopback.
    insecure: bool = False
    #: True: the worker keeps nothing when it stops, and the cluster forgets it.
    ephemeral: bool = False
    dc: str = ""
    tags: tuple[tuple[str, str], ...] = ()
    imports: tuple[str, ...] = ()
    import_env: tuple[str, ...] = ()
    runs_max: int = NODE_RUNS_MAX
    lost_after_max_ms: int = LOST_AFTER_MS_MAX
    stop_wait_ms: int = 60_000
    output_bytes_max: int = OUTPUT_BYTES_MAX
    keep_output_ms: int = 0
    smtp: str = field(default="", repr=False)
    smtp_password_file: Path | None = None
    mail_from: str = ""
    proxy: ForwardProxy = field(default_factory=ForwardProxy)
    guardian_socket: Path | None = None
    has_parent: bool = False
    log_format: str = "text"
    log_level: str = "info"
    log_job_output: bool = False

    def read_token(self) -> str:
        """Return the worker token, or "" if there is none. Raises ConfigError if it is unreadable."""
        source = TOKEN_VARIABLE if self.token_file is None else "--token-file"
        try:
            token = (self.token if self.token_file is None else decode_text(self.token_file.read_bytes())).strip()
        except (OSError, TextError) as error:
            raise ConfigError([Problem(source, cannot_read(str(self.token_file), error))]) from None
        if not (token.isascii() and token.isprintable()):
            raise ConfigError([Problem(source, "the token must be one line of ASCII characters, like pcr_…")])
        return token


def load_worker(flags: Mapping[str, object], environ: Mapping[str, str]) -> WorkerSettings:
    """Read the settings of a worker. `flags` maps keys to values or None. Raises ConfigError with all problems.

    >>> load_worker({"addr": "127.0.0.1:8400", "name": "web-1"}, {}).addresses
    ('http://127.0.0.1:8400',)
    """
    read = ValueReader(*gather(flags, environ, WORKER_FIELDS))
    ephemeral = read.get("ephemeral")
    name = read.checked_name(read.get("name") or _default_name(ephemeral=ephemeral))
    usual_dir = Path(tempfile.gettempdir()) if ephemeral else Path("peercron-data") / name
    read.problems += misspelt_variables(environ)
    settings = WorkerSettings(
        addresses=(),
        name=name,
        data_dir=read.get("data_dir") or usual_dir,
        token=environ.get(TOKEN_VARIABLE, ""),
        cacert=_cacert(read),
        tags=tuple(sorted(read.get("tags").items())),
        imports=read.imports(),
        runs_max=read.runs_max(),
        lost_after_max_ms=read.duration_ms("lost_after_max", 0),
        stop_wait_ms=read.duration_ms("stop_wait", 0),
        output_bytes_max=read.size("output_max", OUTPUT_BYTES_MAX_MIN),
        keep_output_ms=read.duration_ms("keep_output", KEEP_OUTPUT_MS_MIN),
        smtp=read.smtp(),
        **{key: read.get(key) for key in ("smtp_password_file", "mail_from")},
        proxy=read.proxy(environ),
        **{key: read.get(key) for key in ("token_file", "insecure", "ephemeral", "dc", "import_env")},
        **{key: read.get(key) for key in ("guardian_socket", "log_format", "log_level", "log_job_output")},
    )
    settings = replace(settings, addresses=_addresses(read, settings))
    if read.problems:
        raise ConfigError(read.problems)
    return settings


def is_on_loopback(url: str) -> bool:
    return is_loopback(urlsplit(url).hostname or "")


def url_problem(url: str, *, insecure: bool) -> str:
    """Return why a worker must not connect to this base URL, or "" if it may."""
    try:
        parts = urlsplit(url)
        host, _ = parts.hostname or "", parts.port  # reading `port` checks it
        is_valid = parts.scheme in ("http", "https") and host.encode("idna") and not re.search(r"[@?#\s]", url)
    except ValueError:
        is_valid = False
    if not is_valid:
        return "must be URLs like https://host:8400, without a user, a query or a fragment"
    if parts.scheme == "http" and not insecure and not is_loopback(host):
        return (
            f"{url} has no TLS, so others on the network could read this worker's key and send it commands; "
            "use https://, or give --insecure"
        )
    return ""


def _scheme(read: ValueReader, settings: WorkerSettings) -> str:
    """Return the scheme of addresses without one: https if the token or an earlier start tells of `--tls auto`."""
    if not settings.ephemeral and os.path.exists(settings.data_dir / AUTHORITIES_FILE):
        return "https"
    try:
        token = settings.read_token()
    except ConfigError as error:
        problems = list(error.problems)
    else:
        if token or settings.token_file is None:
            return "https" if has_ending(token) else "http"
        problems = [Problem("--token-file", f"{settings.token_file} is empty")]
    # A worker that has joined needs no token, so the file matters here only if the worker cannot start without its pin.
    plain = (f"http://{text}" for text in read.get("addr") if "://" not in text)
    if not any(url_problem(url, insecure=settings.insecure) for url in plain):
        return "http"
    read.problems.extend(problems)
    return "https"


def _addresses(read: ValueReader, settings: WorkerSettings) -> tuple[str, ...]:
    scheme = _scheme(read, settings)
    texts: tuple[str, ...] = read.get("addr")
    needs_tls = not read.get("insecure") and any(
        is_host_alone(each) and not is_loopback(each.strip("[]")) for each in texts
    )
    uses_tls = scheme == "https" or bool(read.get("cacert"))
    completed = (node_url(each, uses_tls=uses_tls or (needs_tls and is_host_alone(each))) for each in texts)
    urls = tuple(dict.fromkeys(url.rstrip("/") for url in completed))
    if not urls and not read.problems_with("addr"):
        read.wrong("addr", "required: the HTTP addresses of the voters, like https://a:8400,https://b:8400")
    if len(urls) > MEMBERS_MAX:
        read.wrong("addr", f"must list at most {MEMBERS_MAX} addresses, not {len(urls)}")
    for problem in dict.fromkeys(filter(None, (url_problem(url, insecure=read.get("insecure")) for url in urls))):
        read.wrong("addr", problem)
    return urls


def _cacert(read: ValueReader) -> Path | None:
    path = read.existing("cacert")
    if path is not None and not read.problems_with("cacert"):
        try:
            ssl.create_default_context(cafile=path)
        except ssl.SSLError:
            read.wrong("cacert", f"{path} has no certificate in PEM format")
        except OSError as error:
            read.wrong("cacert", f"cannot read {path}: {error.strerror}")
    return path


def _default_name(*, ephemeral: bool) -> str:
    host = re.sub(r"[^A-Za-z0-9._-]", "-", socket.gethostname()).lstrip("._-")[:HOST_NAME_LENGTH_MAX] or "worker"
    return f"{host}-{secrets.token_hex(3)}" if ephemeral else host
