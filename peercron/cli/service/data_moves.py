"""Checks a change of --data-dir, so that the service never starts without its data, or from an old copy of it."""

from __future__ import annotations

import json
import os
import re
import shlex
from pathlib import Path
from typing import Final, NamedTuple, NoReturn

from peercron.cli.service.given_settings import Given
from peercron.cli.service.host import Host
from peercron.cli.service.plans import Plan, data_folder
from peercron.cli.service.unit_files import MEMBER, Service
from peercron.errors import ConfigError, Problem
from peercron.system.host.file_status import exists, is_dir

#: The sandbox makes these folders read-only for all users but root.
_READ_ONLY: Final = re.compile(r"/(usr|boot|etc|home|root)(/|$)")
#: A boot may empty these folders.
_VOLATILE: Final = re.compile(r"/(tmp|run|dev/shm)(/|$)")


class _Identity(NamedTuple):
    #: Equal in all copies of a data directory.
    origin: str
    #: Grows with each start.
    session: int


def check_data_move(host: Host, plan: Plan, given: Given, user: str) -> list[str]:
    """Return warnings about a new data directory. Raises ConfigError if the service must not start with it."""
    if "data_dir" not in given.values:
        return []
    service, new = plan.service, str(plan.settings.data_dir)
    old = data_folder(host, service)
    if host.path(old).resolve() == host.path(new).resolve():
        return []
    if host.is_root() and new != service.state_folder:
        _require_access(host, new, user, old)
    warnings = [f"a boot may empty {new}, and the {service.noun} then loses its data"] * bool(_VOLATILE.match(new))
    present, found = _identity(host, service, old), _identity(host, service, new)
    if present is None:
        return warnings
    is_joining = bool(given.values.get("join") or given.credentials.get("token_file"))
    if found is None and not is_joining:
        _refuse_empty(host, plan, old, new)
    if found is None or found.origin != present.origin:
        return [*warnings, f"the {service.noun} no longer uses its data in {old}"]
    is_running = host.attempt("systemctl", "show", "--property=MainPID", "--value", service.unit).stdout.strip()
    if found.session < present.session or is_running not in ("", "0"):
        aside = f"sudo mv -T --backup=numbered {shlex.quote(new)} {shlex.quote(f'{new}.old')}"
        why = f"{new} is a copy from before the last writes to {old}, and the {service.noun} must not forget these"
        _refuse(f"{why}\ncopy the data again while the {service.noun} is stopped:\n  {_move(service, old, new, aside)}")
    return [*warnings, f"{old} is now an old copy; delete it once the {service.noun} runs"]


def _refuse_empty(host: Host, plan: Plan, old: str, new: str) -> NoReturn:
    service = plan.service
    if host.path(new).resolve().is_relative_to(host.path(old).resolve()):
        _refuse(f"{new} is inside {old}, which has the data of this {service.noun}; choose a folder outside it")
    effect = "join as another worker"
    if service is MEMBER:
        is_alone = len(getattr(plan.settings, "peers", ())) == 1
        effect = "found a new cluster without jobs" if is_alone else "be refused by its cluster"
    aside = f"sudo mv -T --backup=numbered {shlex.quote(old)} {shlex.quote(f'{old}.old')}"
    _refuse(
        f"the data of this {service.noun} is in {old}, so with {new} it would {effect}\n"
        f"to move the data, which ends the runs on this host:\n  {_move(service, old, new)}\n"
        "to start empty on purpose, put the data aside, and repeat this command:\n"
        f"  sudo systemctl stop {service.name} && {aside}"
    )


def _move(service: Service, old: str, new: str, *before: str) -> str:
    install = ["sudo", "peercron", "service", "install", *["--worker"] * (service is not MEMBER), "--data-dir"]
    commands = (
        ["sudo", "mkdir", "-p", new],
        ["sudo", "cp", "-aT", old, new],
        ["sudo", "sync", "-f", new],  # the node takes for granted that its old files are on the disk
        [*install, "" if new == service.state_folder else new],
    )
    return " && ".join([f"sudo systemctl stop {service.name}", *before, *map(shlex.join, commands)])


def _require_access(host: Host, folder: str, user: str, old: str) -> None:
    """Check the way to the folder, and its content. `changes.require_access` checks the folder itself."""
    real = os.path.realpath(folder)
    if user != "root" and _READ_ONLY.match(real):
        _refuse(f"the sandbox makes {real} read-only; choose a folder in /var or /srv")
    parent = next((str(each) for each in Path(real).parents if exists(each)), "/")
    if not host.may_use(parent, "-x", user=user):
        _refuse(f"the user {user} cannot enter {parent}; choose another folder, or let that user enter it")
    # The `cp -a` of some releases of uutils leaves the folders of a copy to root.
    copied = [Path(real, each.name) for each in host.path(old).glob("*/") if each.name != "lost+found"]
    content = [*Path(real).glob("*.json"), *filter(is_dir, copied)]
    files = [each for each in content if not host.may_use(str(each), "-w", user=user)]
    if files:
        _refuse(f"the user {user} cannot use {files[0]}; run: sudo chown -R {user}: {shlex.quote(real)}")


def _identity(host: Host, service: Service, folder: str) -> _Identity | None:
    """Return the identity in a data directory. None: there is none, or its owner has never joined a cluster."""
    try:
        content = host.read(f"{folder}/{'identity' if service is MEMBER else 'worker'}.json")
    except PermissionError:  # only in a dry run without root
        return None
    if content is None:
        return None
    try:
        data = json.loads(content)
        origin = data["incarnation" if service is MEMBER else "id"]
        return _Identity(str(origin), int(data["session"])) if data["cluster"] else None
    except (ValueError, TypeError, KeyError):  # the rest of the data may be intact
        return _Identity(folder, 0)


def _refuse(message: str) -> NoReturn:
    raise ConfigError([Problem("--data-dir", message)])
