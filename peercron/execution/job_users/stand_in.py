"""The unprivileged side: decides whether a keeper runs a command, stands in for that command, and reads the reports."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Mapping
from contextlib import suppress
from typing import NoReturn, cast

from peercron.execution.constants import REPORT_BYTES_MAX
from peercron.execution.guardian.protocol import Launch, LineBuffer, decode, encode
from peercron.execution.job_users.protocol import START_S, Descriptors, Report, Request
from peercron.execution.shepherd.launch_errors import LaunchError
from peercron.execution.shepherd.users import find_user, is_among
from peercron.system import linux
from peercron.system.host.job_users import SOCKET_UNIT, named_users


def user_for_keeper(launch: Launch) -> str:
    """Return the user as whom a keeper must run the command. Empty: the shepherd starts it itself.

    A command without `user` leaves the sandbox if the list names the node's own user, so that it can call sudo.
    """
    if launch["worker"] or "container" in launch or not (names := named_users()):
        return ""
    if not launch["user"] and os.getuid() == 0:  # jobs-unconfined.conf: there is no sandbox to leave
        return ""
    try:
        user = find_user(launch["user"])
    except LaunchError:  # the start of the command reports this
        return ""
    return user.pw_name if user is not None and is_among(user, names) else ""


class KeeperLink:
    """Connects one attempt with its keeper. The shepherd creates it before it forks the stand-in."""

    def __init__(self, address: str, user: str, lock: int) -> None:
        self._address, self._user, self._lock = address, user, lock
        #: Readable when the keeper reports. It closes when no process of the attempt is left.
        self.reports, self._write_end = os.pipe2(os.O_CLOEXEC)
        self._lines = LineBuffer()
        self.report = Report()
        self.is_open = True

    def close_write_end(self) -> None:
        """Call this in the shepherd, after the fork."""
        os.close(self._write_end)

    def read(self) -> None:
        data = os.read(self.reports, REPORT_BYTES_MAX)
        self.is_open = bool(data)
        for line in self._lines.feed(data):
            self.report.update(cast("Report", decode(line)))

    def become_stand_in(self, launch: Launch, inherited: Mapping[str, str], error_pipe: int) -> NoReturn:
        """Ask for a keeper, and stay as long as it does. Raises LaunchError if the command does not start."""
        signal.set_wakeup_fd(-1)
        linux.set_name("peercron-user")
        descriptors = Descriptors(input=0, output=1, error=error_pipe, report=self._write_end, lock=self._lock)
        if launch.get("reports_error_output"):
            descriptors = descriptors._replace(error_output=2)
        linux.close_all_but(2, *descriptors.numbers)
        sent = launch | {"user": self._user}
        for key in ("environ", "env_file", "secrets", "input"):
            cast("dict[str, object]", sent).pop(key, None)
        connection = self._ask(Request(launch=sent, inherited=dict(inherited)))

        def pass_on(*_: object) -> None:
            with suppress(OSError):
                connection.send(b"!")

        socket.send_fds(connection, [b"!"], descriptors.numbers)
        signal.signal(signal.SIGTERM, pass_on)
        for descriptor in {2, *descriptors.numbers}:
            os.close(descriptor)
        connection.settimeout(None)
        with suppress(OSError):
            connection.recv(1)
        os._exit(0)

    def _ask(self, request: Request) -> socket.socket:
        """Return the connection to a keeper that is ready. The descriptor that it sends stays open in this process."""
        connection, what = socket.socket(socket.AF_UNIX), f"cannot become user {self._user}"
        connection.settimeout(START_S)
        try:
            connection.connect(self._address)
        except OSError as error:
            advice = f"see `systemctl status {SOCKET_UNIT}`, and run `sudo peercron service install` again"
            raise LaunchError(f"{what}: {self._address}: {error.strerror or error}; {advice}") from None
        try:
            connection.sendall(encode(request))
            answer = decode(socket.recv_fds(connection, REPORT_BYTES_MAX, 1)[0])
        except (OSError, ValueError):
            unit = SOCKET_UNIT.replace(".socket", "@*")
            raise LaunchError(f"{what}: its unit does not answer; see `journalctl -u '{unit}'`") from None
        if "refused" in answer:
            raise LaunchError(answer["refused"])
        return connection
