"""Entry point of peercron-job-user@.service. It runs as root, and systemd passes the connection as descriptor 3."""

from __future__ import annotations

import os
import pwd
import resource
import signal
import socket
import stat
import struct
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from peercron.execution import cgroups
from peercron.execution.constants import LINE_BYTES_MAX, REASON_CHARS_MAX
from peercron.execution.death_signal import DeathSignal
from peercron.execution.guardian.protocol import decode, encode, parse_launch
from peercron.execution.job_users.keeper import Keeper, Session
from peercron.execution.job_users.protocol import START_S, Descriptors
from peercron.execution.shepherd.crontab_lines import line_environment
from peercron.execution.shepherd.environment import base_environment
from peercron.execution.shepherd.launch_errors import LaunchError
from peercron.execution.shepherd.users import find_user, is_among, not_named
from peercron.system import linux
from peercron.system.host.cron_settings import OWN_RULES, RULES_OF_CRON
from peercron.system.host.job_users import FILE, named_users
from peercron.system.host.pam import PamError, pam_session

CONNECTION: Final = 3
_SO_PEERGROUPS: Final = 59
#: The most that Python reads of a socket option.
_OPTION_BYTES_MAX: Final = 1024


def main() -> None:
    linux.set_name("peercron-keeper")
    linux.become_subreaper()
    os.set_inheritable(CONNECTION, False)
    with socket.socket(fileno=CONNECTION) as connection:
        connection.settimeout(START_S)
        try:
            _serve(connection)
        except LaunchError as error:
            connection.sendall(encode({"refused": str(error)[:REASON_CHARS_MAX]}))
        # systemd has a copy of the descriptor, so closing it would not end the stand-in.
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def _serve(connection: socket.socket) -> None:
    with connection.makefile("rb") as stream:
        request = decode(stream.readline(2 * LINE_BYTES_MAX))
    launch = parse_launch(request["launch"])
    user = allowed_user(launch["user"])
    with ExitStack() as stack:
        own_limits = _limits()
        variables = stack.enter_context(_session_of(user))
        if launch.get("crontab"):
            environment = line_environment(launch, user, request["inherited"], variables)
        else:
            environment = environment_of(user, request["inherited"], variables)
        session = Session(user, _groups(user, connection), environment)
        death_signal = DeathSignal()
        socket.send_fds(connection, [encode({})], [death_signal.write_end])
        death_signal.close_write_end()
        if descriptors := _receive_descriptors(connection):
            keeper = Keeper(launch, session, descriptors, death_signal)
            signal.signal(signal.SIGTERM, lambda *_: keeper.stop())
            keeper.start()
            _restore(own_limits)  # the user's limits, such as that of processor time, are for the command alone
            keeper.run(connection)


def allowed_user(name: str, path: str = FILE) -> pwd.struct_passwd:
    """Return the user if the list in the file `path` names it. Raises LaunchError."""
    for each in (os.path.dirname(path), path):
        with suppress(FileNotFoundError):
            status = os.lstat(each)
            if status.st_uid != 0 or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):  # also true of a link
                advice = f"make it no link, and run: sudo chown root {each} && sudo chmod go-w {each}"
                raise LaunchError(f"cannot become user {name}: only root may be able to change {each}; {advice}")
    user, names = find_user(name), named_users(path)
    if user is None or not is_among(user, names):
        raise not_named(name, names)
    return user


@contextmanager
def _session_of(user: pwd.struct_passwd) -> Iterator[dict[str, str]]:
    rules = next(filter(os.path.exists, RULES_OF_CRON), OWN_RULES)
    with ExitStack() as stack:
        try:
            # pam_systemd moves its caller into the session's cgroup, where stopping this unit would not kill it.
            with cgroups.own_group_kept():
                variables = stack.enter_context(pam_session(os.path.basename(rules), user.pw_name))
        except (PamError, OSError) as error:
            advice = f"check the account with `chage -l {user.pw_name}`, and {rules}"
            raise LaunchError(f"cannot become user {user.pw_name}: PAM says: {error}; {advice}") from None
        yield variables


def environment_of(user: pwd.struct_passwd, inherited: Mapping[str, str], of_pam: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that the job's own ones override.

    Debian's cron ignores the PATH of PAM, and Ubuntu's uses it. So the folders of PAM's PATH are appended to the usual
    PATH, which suits jobs from both.
    """
    path = base_environment(inherited, user)["PATH"].split(":")
    path += [folder for folder in of_pam.get("PATH", "").split(":") if folder.startswith("/")]
    return base_environment({**inherited, **of_pam, "PATH": ":".join(dict.fromkeys(path))}, user)


def _groups(user: pwd.struct_passwd, connection: socket.socket) -> list[int]:
    """Return the user's groups.

    If the user is the node's own, add the groups of the connecting process, as the kernel reports them (SO_PEERGROUPS).
    These include the groups that a systemd drop-in gives to the service.
    """
    groups = os.getgrouplist(user.pw_name, user.pw_gid)
    if struct.unpack("iII", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[1] == user.pw_uid:
        with suppress(OSError):
            groups += memoryview(connection.getsockopt(socket.SOL_SOCKET, _SO_PEERGROUPS, _OPTION_BYTES_MAX)).cast("I")
    return list(dict.fromkeys(groups))


def _receive_descriptors(connection: socket.socket) -> Descriptors | None:
    """Return the descriptors of the attempt, or None if the stand-in has been killed meanwhile. Raises LaunchError."""
    numbers = socket.recv_fds(connection, 1, len(Descriptors._fields))[1]
    if len(numbers) < len(Descriptors._fields) - len(Descriptors._field_defaults):
        return None
    descriptors = Descriptors(*numbers)
    for number in numbers:
        os.set_inheritable(number, False)
    if not all(stat.S_ISFIFO(os.fstat(each).st_mode) for each in (descriptors.error, descriptors.report)):
        raise LaunchError("errors and reports must go to pipes")
    return descriptors


def _limits() -> dict[int, tuple[int, int]]:
    return {kind: resource.getrlimit(kind) for name, kind in vars(resource).items() if name.startswith("RLIMIT_")}


def _restore(limits: Mapping[int, tuple[int, int]]) -> None:
    for kind, limit in limits.items():
        with suppress(OSError, ValueError):  # root in a container cannot raise a hard limit
            resource.setrlimit(kind, limit)


if __name__ == "__main__":
    main()
