"""Gives a line of a crontab the variables, the umask and the limits of cron, instead of those of the node.

The job carries the settings of its old host, so each node gives it the same. If the import could not know them, the
job says `cron_settings = "host"`, and each host gives its own.
"""

from __future__ import annotations

import os
import pwd
import resource
from collections.abc import Mapping
from contextlib import suppress

from peercron.execution.guardian.protocol import Launch
from peercron.execution.shepherd.users import find_user
from peercron.system.host.cron_settings import PATH, SOFT_LIMITS, UMASK, CronSettings, cron_settings
from peercron.system.host.pam_files import UNITS, UNLIMITED

#: PAM sets these variables for one session, so no import can carry them.
_OF_SESSION = ("XDG_RUNTIME_DIR", "XDG_SESSION_", "DBUS_SESSION_", "KRB5CCNAME")


def line_environment(
    launch: Launch, user: pwd.struct_passwd | None, inherited: Mapping[str, str], of_pam: Mapping[str, str]
) -> dict[str, str]:
    """Return the variables that the job's own ones override. `inherited` has those of the node."""
    variables = {name: value for name, value in of_pam.items() if name.startswith(_OF_SESSION)}
    variables |= {"PATH": PATH} | _settings(launch, user).variables
    if any("peercron" in text for text in (launch["shell"], *launch["argv"])):
        folders = [each for each in inherited.get("PATH", "").split(":") if os.path.isfile(f"{each}/peercron")]
        variables["PATH"] = ":".join(dict.fromkeys([*variables["PATH"].split(":"), *folders[:1]]))
    names = {"HOME": user.pw_dir, "LOGNAME": user.pw_name} if user else {"HOME": "/"}
    return variables | names | {"SHELL": "/bin/sh"}


def set_limits(launch: Launch) -> None:
    """Set the umask and the limits of this process.

    Call it as the job's user. Then a job gets no higher hard limit or priority than that user may take on this host.
    """
    given = dict(word.partition("=")[::2] for word in _settings(launch, find_user("")).limits.split())
    os.umask(int(given["umask"], 8) if "umask" in given else UMASK)
    if "priority" in given:
        with suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, 0, int(given["priority"]))
    for item in UNITS:
        # Python has no name for RLIMIT_LOCKS, which Linux ignores.
        if (kind := getattr(resource, f"RLIMIT_{item.upper()}", None)) is not None:
            texts = given.get(item, "").split(":")
            _set_limit(kind, texts[0] or str(SOFT_LIMITS.get(item, UNLIMITED)), texts[-1])


def _set_limit(kind: int, soft_text: str, hard_text: str) -> None:
    soft, hard = (int(text) if text.isdigit() else resource.RLIM_INFINITY for text in (soft_text, hard_text))
    if hard_text:
        with suppress(ValueError, OSError):
            resource.setrlimit(kind, (_lower(soft, hard), hard))
    hard = resource.getrlimit(kind)[1]
    resource.setrlimit(kind, (_lower(soft, hard), hard))


def _lower(*limits: int) -> int:
    return min((each for each in limits if each != resource.RLIM_INFINITY), default=resource.RLIM_INFINITY)


def _settings(launch: Launch, user: pwd.struct_passwd | None) -> CronSettings:
    given = launch.get("cron_settings", "")
    return cron_settings(user) if given == "host" else CronSettings({"TZ": "UTC"}, given)
