"""Finds out what the cron of this host gives to a line beyond its crontab: variables, a umask and limits."""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from peercron.system.host import pam_files
from peercron.system.host.pam_files import UNLIMITED, bytes_of, files_in, lines_of

if TYPE_CHECKING:
    from pwd import struct_passwd

#: The name is cron on Debian, and crond on RHEL. SUSE keeps the rules of its packages in /usr/lib.
RULES_OF_CRON: Final = ("/etc/pam.d/cron", "/etc/pam.d/crond", "/usr/lib/pam.d/cron", "/usr/lib/pam.d/crond")
OWN_RULES: Final = "/etc/pam.d/peercron"
#: What a line gets from Debian's cron under systemd, if the host has no settings. Other soft limits are the hard ones.
PATH: Final = "/usr/bin:/bin"
UMASK: Final = 0o022
SOFT_LIMITS: Final = {"nofile": 1024, "core": 0, "stack": 8 * 1024 * 1024}
_PATH_OF_SERVICES: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_UNIT_FOLDERS: Final = ("/lib/systemd/system", "/usr/lib/systemd/system", "/etc/systemd/system")


class CronSettings(NamedTuple):
    """Has only what differs from the defaults above. The settings of a crontab override the variables."""

    variables: dict[str, str]
    #: In the form of the key `cron_settings`.
    limits: str
    #: True: some users of the host cannot read the files of the variables.
    is_private: bool = False


def cron_settings(user: struct_passwd | None) -> CronSettings:
    """Return the settings for the lines of a user, or for those of any user."""
    rules = next(filter(bytes_of, RULES_OF_CRON), OWN_RULES)
    service = _service()
    found = re.findall(r"(?m)^UMask=([0-7]{1,4})", service)
    umask = int(found[-1], 8) & 0o777 if found else UMASK
    variables, limits, paths = dict[str, str](), _limits_of_service(service), list[str]()
    for module, arguments in pam_files.modules_of(rules):
        if module == "pam_env.so":
            paths += pam_files.read_variables(variables, arguments, user)
        elif module == "pam_limits.so":
            limits |= pam_files.limits_of(arguments, user)
        elif module == "pam_umask.so" and (mask := pam_files.umask_of(arguments, user)) is not None:
            umask = mask
    of_cron = _variables_of_cron(service, user, variables.get("PATH"), is_cronie=rules.endswith("crond"))
    variables = {name: value for name, value in variables.items() if name not in ("PATH", "HOME", "SHELL", "LOGNAME")}
    is_private = any(bytes_of(path) and not os.stat(pam_files.ROOT + path).st_mode & 0o004 for path in paths)
    return CronSettings(variables | of_cron, _as_key(umask, limits), is_private)


def _service() -> str:
    """Return the lines of cron's unit, of its drop-ins, and of the files with its options."""
    units = [f"{folder}/{name}.service" for folder in _UNIT_FOLDERS for name in ("cron", "crond", "cronie")]
    paths = [*filter(bytes_of, units)][-1:] + [path for unit in units for path in files_in(f"{unit}.d", ".conf")]
    return "\n".join(line for path in (*paths, "/etc/default/cron", "/etc/sysconfig/crond") for line in lines_of(path))


def _variables_of_cron(
    service: str, user: struct_passwd | None, path_of_pam: str | None, *, is_cronie: bool
) -> dict[str, str]:
    """Return the variables that cron sets itself. With -P, as on Ubuntu, it has no PATH of its own."""
    inherits = re.search(r"""(?m)^(ExecStart|EXTRA_OPTS|CRONDARGS)=(.*[\s"'])?-[a-zA-Z]*P""", service)
    variables: dict[str, str] = {}
    if is_cronie:
        pam_files.read_assignments(variables, "/etc/locale.conf")  # through systemd
        variables |= {"USER": user.pw_name} if user else {}
        built_in = re.search(rb"\0(/usr/bin:/bin[a-z:/]*)\0", bytes_of("/usr/sbin/crond"))
        path = _PATH_OF_SERVICES if inherits else built_in[1].decode() if built_in else PATH
    else:
        path = (path_of_pam or _PATH_OF_SERVICES) if inherits else PATH
    return variables | ({} if path == PATH else {"PATH": path})


def _limits_of_service(service: str) -> dict[tuple[str, str], str]:
    number = "([0-9]{1,18}|infinity)"
    return {
        (item.lower(), kind): value.replace("infinity", UNLIMITED)
        for item, soft, hard in re.findall(rf"(?m)^Limit([A-Z]+)={number}(?::{number})?\s*$", service)
        for kind, value in (("soft", soft), ("hard", hard or soft))
        if item.lower() in pam_files.UNITS
    }


def _as_key(umask: int, limits: dict[tuple[str, str], str]) -> str:
    words = [f"umask={umask:03o}"] * (umask != UMASK)
    for item in sorted({item for item, _ in limits}):
        soft, hard = (limits.get((item, kind), "") for kind in ("soft", "hard"))
        words.append(f"{item}={soft}" if item == "priority" or soft == hard else f"{item}={soft}:{hard}")
    return " ".join(words)
