"""Adds to converted jobs what their old host gave them under cron: variables, time zone, home, umask and limits.

A job with `crontab = true` gets the defaults of cron, so it needs only what differs from them.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from functools import cache
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final

from peercron.client.request_encoding import name_parameters
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.task_kinds import SETTINGS_OF_HOST
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.errors import Refused
from peercron.system.host.cron_settings import cron_settings
from peercron.system.redaction.secret_values import may_be_secret

if TYPE_CHECKING:
    from pwd import struct_passwd

    from peercron.cli.options import Options

Job = dict[str, Any]

_VARIABLE: Final = re.compile(r"(?!PEERCRON_)[A-Za-z_][A-Za-z0-9_]*")
#: Languages, time zones, and lists of paths.
_PUBLIC: Final = re.compile(r"(LANG|LANGUAGE|LC_\w+|TZ|USER)=.*|\w+=(/[\w.-]+)+/?(:/[\w./-]*)*")
#: Credentials before an address, a word like password=, and a long word with digits, as tokens are.
_SECRET_FORM: Final = re.compile(r"(?i):\S+@|(pass|pwd|secret|token|key)\w*=|(?=[a-z+-]*[0-9])[a-z0-9+-]{20}")


def with_settings_of_their_node(jobs: Iterable[Job], zone: str) -> tuple[Job, ...]:
    """Return the jobs of other hosts, whose settings only these hosts know. `zone`: their time zone, if it is known."""
    zoned = (job | {"env": {"TZ": zone} | job.get("env", {})} if zone else job for job in jobs)
    return tuple(job | {"cron_settings": SETTINGS_OF_HOST} for job in zoned)


def with_settings_of_this_host(jobs: Iterable[Job], host: str, zone: str) -> tuple[tuple[Job, ...], dict[str, str]]:
    """Return the jobs with the settings of this host, and the stored secrets that they now name, with their values.

    As under cron, a command gets `zone`, the time zone of the host, whatever CRON_TZ says.
    """
    changed, secrets = [], {}
    settings_of = cache(cron_settings)
    for job in jobs:
        user, env = account_of(job.get("user", "")), dict(job.get("env", {}))
        settings = settings_of(user)
        for name, value in settings.variables.items():
            if name in env or not _VARIABLE.fullmatch(name) or re.search("[\0\ud800-\udfff]", value):
                continue
            env[name] = value
            if _is_secret(name, value, is_private=settings.is_private):
                env[name] = {"secret": _secret_name(host, job.get("user", ""), name)}
                secrets[env[name]["secret"]] = value
        env = ({} if zone == "UTC" else {"TZ": zone}) | env
        more: Job = {"cron_settings": settings.limits} if settings.limits else {}
        # With `cwd`, a host that lacks the home fails the run, instead of running `find . -delete` in another folder.
        if user and "HOME" not in env and user.pw_dir.startswith("/") and os.path.isdir(user.pw_dir):
            env["HOME"] = more["cwd"] = user.pw_dir
        changed.append(job | ({"env": env} if env else {}) | more)
    return tuple(changed), secrets


def store_secrets(options: Options, jobs: Iterable[Job], secrets: Mapping[str, str]) -> None:
    """Store those of the secrets that the jobs name, each in the namespace of its jobs."""
    from peercron.formats.api import secrets as api

    named = {
        (job.get("namespace", DEFAULT_NAMESPACE), value["secret"], variable)
        for job in jobs
        for variable, value in job.get("env", {}).items()
        if isinstance(value, dict)
    }
    for namespace, name, variable in sorted(named):
        try:
            options.call(api.PUT, api.SecretBody(secrets[name]), name_parameters("secret", f"{namespace}/{name}"))
        except Refused as error:
            what = f"the variable {variable} of this host looks secret, and cannot be stored: {error.message}"
            raise Refused(error.code, f"{what}; or set {variable} in the crontab") from None


def account_of(name: str) -> struct_passwd | None:
    try:
        import pwd

        return pwd.getpwnam(name)
    except (KeyError, ValueError, ImportError):  # ImportError: on Windows
        return None


def _is_secret(name: str, value: str, *, is_private: bool) -> bool:
    """Return whether a value must stay out of the job, and so out of exports and outputs.

    >>> [_is_secret("PROXY", url, is_private=False) for url in ("http://proxy:3128", "http://ann:pw@proxy")]
    [False, True]
    """
    if not value or _PUBLIC.fullmatch(f"{name}={value}"):
        return False
    return is_private or bool(_SECRET_FORM.search(value)) or may_be_secret(name, value[:7])


def _secret_name(host: str, user: str, variable: str) -> str:
    digest = blake2b(f"{user}@{host} {variable}".encode(errors="replace"), digest_size=4).hexdigest()
    return f"cron.{variable[: NAME_LENGTH_MAX - 14]}.{digest}"
