"""Changes the host: creates the user, writes the files, and starts, restarts and removes the units."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from peercron.cli.output import print_line
from peercron.cli.service.given_settings import OPTIONS, Given
from peercron.cli.service.host import Host
from peercron.cli.service.package_policy import permits
from peercron.cli.service.plans import PUBLIC, File, example_files, files_for_other_programs, lost_keys
from peercron.cli.service.unit_files import EXAMPLES, FOR_OTHER_PROGRAMS, SHARED_UNITS, UNITS, Service
from peercron.cli.service.users import PAM_FILE, has_user
from peercron.errors import ConfigError, PeercronError, Problem
from peercron.system.config.fields import Kind
from peercron.system.host.atomic_files import sync_folder
from peercron.system.host.file_status import exists

#: peercron-sendmail.socket creates this link when it starts, and it stays up while the node restarts.
SENDMAIL_LINK: Final = "/run/peercron-sendmail"
LOG_LINES: Final = 10


def require_access(host: Host, given: Given, user: str) -> None:
    """Raise ConfigError if the user of the unit cannot use the files and folders that the options name."""
    problems = []
    for key, path in given.values.items():
        spec = OPTIONS[key]
        if spec.kind is not Kind.PATH or not path:
            continue
        is_folder = spec.form == "DIR"
        if is_folder and user != "root" and re.match(r"/(usr|boot|etc|home|root)(/|$)", path):
            problems.append(Problem(spec.flag, f"the sandbox makes {path} read-only; choose a folder in /var or /srv"))
        elif os.path.exists(path) and not host.may_use(path, "-w" if is_folder else "-r", user=user):
            remedy = "give it to that user" if is_folder else "put it into /etc/peercron, readable for that user"
            create = "" if has_user(host, user) else f", after: useradd --system --shell /usr/sbin/nologin {user}"
            problems.append(Problem(spec.flag, f"the user {user} cannot use {path}; {remedy}{create}"))
    if problems:
        raise ConfigError(problems)


def create_folders(host: Host, given: Given, user: str) -> None:
    for key, path in given.values.items():
        if path and OPTIONS[key].form == "DIR" and not os.path.exists(path):
            host.create_folder(path, mode="0700" if key == "data_dir" else "0755", owner=user)


def differs(host: Host, file: File) -> bool:
    return host.read(file.path) != file.content


def write_files(host: Host, files: Iterable[File]) -> None:
    """Make the files so. A unit that loses lines is saved first."""
    for file in files:
        path = host.path(file.path)
        if not differs(host, file):
            if file.content is not None and path.stat().st_mode & 0o777 != file.mode:
                path.chmod(file.mode)
            continue
        if keys := lost_keys(host, file):
            copy = f"/etc/peercron/{path.name}.replaced"
            host.write(copy, path.read_bytes(), path.stat().st_mode & 0o777)
            lost = f"{file.path} had other lines for {', '.join(keys)}"
            print_line(f"warning: {lost}; it is saved as {copy}; keep such changes in a drop-in", err=True)
        if file.content is None:
            path.unlink()
            sync_folder(path.parent)
        else:
            host.write(file.path, file.content, file.mode)


def offer_programs(host: Host) -> None:
    """Let sudo and jobs find this `peercron`, and people the drop-ins. Tell needrestart about the units."""
    write_files(host, [*example_files(), *files_for_other_programs()])
    if host.path(SENDMAIL_LINK).is_symlink():
        host.link(SENDMAIL_LINK, f"{host.scripts}/peercron-sendmail")
    script = f"{host.scripts}/peercron"
    local, system = "/usr/local/bin/peercron", "/usr/bin/peercron"
    if not os.path.exists(script):
        return
    if host.path(local).is_symlink():
        if os.path.realpath(host.path(local)) != os.path.realpath(script):
            host.link(local, script)
    elif not exists(host.path(local)) and not exists(host.path(system)):
        host.link(local, script)
    # The sudo of RHEL does not look into /usr/local/bin.
    searched = re.search(rb"(?m)^Defaults\s+secure_path\s*=(.*)", host.read("/etc/sudoers") or b"")
    if searched and b"/usr/local/bin" not in searched[1] and not os.path.lexists(host.path(system)):
        host.link(system, local)


def restart_marker(service: Service) -> str:
    """Return the file that exists from the first change until the restart. So a call can be repeated after a crash."""
    return f"/run/{service.name}.restart"


def start(host: Host, service: Service, verb: str) -> None:
    """Run `systemctl VERB`. A restart leaves the runs to the guardian, but a stop would end them."""
    if host.attempt("systemctl", verb, service.unit).returncode:
        raise failure(host, service)
    host.path(restart_marker(service)).unlink(missing_ok=True)


def mark_for_restart(host: Host, service: Service) -> None:
    host.write(restart_marker(service), b"", PUBLIC)


def failure(host: Host, service: Service) -> PeercronError:
    """Return the error for a service that has ended, with the last lines of that process."""
    start_id = host.attempt("systemctl", "show", "--property=InvocationID", "--value", service.unit).stdout.strip()
    host.attempt("journalctl", "--sync")
    tail = ("journalctl", f"--lines={LOG_LINES}", "--output=cat", "--quiet")
    log = host.attempt(*tail, f"_SYSTEMD_INVOCATION_ID={start_id}").stdout
    lines = (log or host.attempt(*tail, f"--unit={service.unit}").stdout).splitlines()
    headline = f"the {service.noun} does not run; `journalctl -u {service.name}` ends with:"
    error = PeercronError("\n".join([headline, *(line.removeprefix("peercron: ") for line in lines)]))
    error.add_note("mend that, and run `sudo peercron service install` again, with the settings to correct")
    return error


def _keep_units_until_boot(host: Host, *, is_running: bool) -> None:
    """Copy the units of a service that runs on, or else delete such copies. systemd kills a node without a unit."""
    for path in host.path(UNITS).glob("peercron*"):
        if path.suffix in (".service", ".socket"):
            copy = f"/run/systemd/system/{path.name}"
            write_files(host, [File(copy, path.read_bytes() if is_running else None)])


def remove(host: Host, services: list[Service]) -> None:
    """Stop the services, and remove the units. Drop-ins, settings, secrets, data and the user stay."""
    names = [service.unit for service in services]
    if host.has_systemd():
        stopped = [name for name in names if permits(host, name, "stop")]
        for name in names:
            host.run("systemctl", "disable", *["--now"] * (name in stopped), name)
        if stopped == names:
            host.attempt("systemctl", "stop", *(name for name in SHARED_UNITS if name.endswith(".socket")))
        host.attempt("systemctl", "reset-failed", *names)
        _keep_units_until_boot(host, is_running=stopped != names)
    for name in names:
        host.path(f"{UNITS}/multi-user.target.wants/{name}").unlink(missing_ok=True)
    paths = [f"{UNITS}/{name}" for name in (*SHARED_UNITS, *names)] + [file.path for file in example_files()]
    write_files(host, [File(path, None) for path in (*paths, *FOR_OTHER_PROGRAMS, PAM_FILE)])
    for folder in (EXAMPLES, *map(os.path.dirname, FOR_OTHER_PROGRAMS), "/etc/needrestart"):
        with suppress(OSError):  # it has other files
            host.path(folder).rmdir()
    if host.has_systemd():
        host.run("systemctl", "daemon-reload")
