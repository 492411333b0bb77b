"""The units of a member and of a worker, where their files are, and what they give to the process."""

from __future__ import annotations

import re
import shlex
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from peercron.cli.service.env_files import read_variables
from peercron.cli.service.host import Host
from peercron.errors import PeercronError
from peercron.system.config.fields import FIELDS, WORKER_FIELDS, Field
from peercron.system.host.file_status import is_file
from peercron.system.host.job_users import SERVICE_USER

SHIPPED: Final = Path(__file__).with_name("units")
UNITS: Final = "/etc/systemd/system"
#: Has the drop-ins that people may choose.
EXAMPLES: Final = "/usr/local/share/peercron"
USER: Final = SERVICE_USER
SHARED_UNITS: Final = (
    "peercron-guardian.socket",
    "peercron-guardian@.service",
    "peercron-job-user.socket",
    "peercron-job-user@.service",
    "peercron-sendmail.socket",
    "peercron-sendmail@.service",
)
#: Key of a setting -> the file that systemd passes on as a credential. Only root can read these files.
CREDENTIALS: Final = {
    "proxy_secret_file": "/etc/peercron/proxy-secret",
    "second_secret_file": "/etc/peercron/second-secret",
    "secret_file": "/etc/peercron/secret",
    "token_file": "/etc/peercron/worker.token",
}
#: A member may lack these. systemd refuses a missing credential, so each is loaded by a drop-in of its own.
OPTIONAL_CREDENTIALS: Final = ("proxy_secret_file", "second_secret_file")
#: File of another program -> the shipped file with its content. That program may be installed later.
FOR_OTHER_PROGRAMS: Final = {
    "/etc/needrestart/conf.d/peercron.conf": "needrestart.pl",
    "/etc/needrestart/restart.d/peercron.service": "needrestart.sh",
    "/etc/needrestart/restart.d/peercron-worker.service": "needrestart.sh",
}


@dataclass(frozen=True, slots=True)
class Service:
    name: str
    #: The name of the process in messages, and of the command that runs it.
    noun: str
    fields: tuple[Field, ...]

    @property
    def unit(self) -> str:
        return f"{self.name}.service"

    @property
    def env_file(self) -> str:
        return f"/etc/peercron/{self.name}.env"

    @property
    def state_folder(self) -> str:
        return f"/var/lib/{self.name}"


MEMBER: Final = Service("peercron", "node", FIELDS)
WORKER: Final = Service("peercron-worker", "worker", WORKER_FIELDS)


def credential_drop_in(key: str) -> tuple[str, str]:
    """Return the path and the text of the drop-in that loads one of OPTIONAL_CREDENTIALS."""
    name = CREDENTIALS[key].rpartition("/")[2]
    text = f"""\
# Written by `peercron service install --{name}-file`. An empty value of that option removes it.

[Service]
LoadCredential={name}:{CREDENTIALS[key]}
Environment=PEERCRON_{key.upper()}=%t/credentials/%n/{name}
"""
    return f"{UNITS}/{MEMBER.unit}.d/{name}.conf", text


def installed_services(host: Host) -> list[Service]:
    return [service for service in (MEMBER, WORKER) if is_file(host.path(f"{UNITS}/{service.unit}"))]


def shipped(name: str) -> str:
    return (SHIPPED / name).read_text(encoding="utf-8")


def rendered(text: str, host: Host) -> str:
    """Return the text of a unit for this host's interpreter."""
    if re.search(r"""["'\\\x00-\x1f\x7f\ud800-\udfff]""", host.python + host.scripts):
        raise PeercronError(f"systemd cannot start {host.python!r}; install peercron in a path without such characters")
    # systemd expands $ in the arguments, but not in the path. Python finds its environment through argument 0.
    python = f"{_word(f'@{host.python}')} {_argument(host.python)}" if "$" in host.python else _word(host.python)
    programs = {"python": python, "peercron-sendmail": _argument(f"{host.scripts}/peercron-sendmail")}
    return re.sub(r"/opt/peercron/bin/(\S+)", lambda found: programs[found[1]], text)


def _word(text: str) -> str:
    return text if re.fullmatch(r"[\w./+-]+", text) else '"' + text.replace("%", "%%") + '"'


def _argument(text: str) -> str:
    return _word(text.replace("$", "$$"))


def directives(text: str) -> list[tuple[str, str]]:
    """Return the keys and values of a unit's file."""
    lines = "\n".join(line for line in map(str.strip, text.splitlines()) if not line.startswith(("#", ";")))
    parts = (line.partition("=") for line in lines.replace("\\\n", " ").splitlines())
    return [(key.strip(), value.strip()) for key, equals, value in parts if equals]


def _with_drop_ins(host: Host, service: Service) -> list[tuple[str, str]]:
    folder = f"{UNITS}/{service.unit}.d"
    drop_ins = [host.read_text(f"{folder}/{path.name}") for path in sorted(host.path(folder).glob("*.conf"))]
    return [each for text in (shipped(service.unit), *drop_ins) for each in directives(text)]


def user_of(host: Host, service: Service) -> str:
    return dict(_with_drop_ins(host, service))["User"] or "root"


def environment(host: Host, service: Service, env_text: str | None = None) -> dict[str, str]:
    """Return the variables that the process gets. The path of a credential is replaced by that of its source.

    `env_text` stands in for the content of the service's own file of variables.
    """
    found: dict[str, str] = {}
    of_files: dict[str, str] = {}
    sources: dict[str, str] = {}
    for key, value in _with_drop_ins(host, service):
        if key == "Environment":
            with suppress(ValueError):  # systemd ignores such a line too
                found |= dict(word.replace("%S/", "/var/lib/").partition("=")[::2] for word in shlex.split(value))
        elif key == "EnvironmentFile" and value:
            is_replaced = value == service.env_file and env_text is not None
            of_files |= read_variables((env_text or "") if is_replaced else host.read_text(value.removeprefix("-")))
        elif key == "LoadCredential":
            name, _, source = value.partition(":")
            for folder in ("%d", "%t/credentials/%n", f"/run/credentials/{service.unit}"):
                sources[f"{folder}/{name}"] = str(host.path(source))
    return {name: sources.get(value, value) for name, value in (found | of_files).items()}
