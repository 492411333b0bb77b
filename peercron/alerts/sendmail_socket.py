"""Runs sendmail for a node and its jobs outside their systemd sandbox, in which setuid and setgid have no effect.

The client passes its arguments and its three standard streams to peercron-sendmail.socket, and gets the exit code.
The service runs as the node's user. It allows only options that submit a mail, because others can run commands.
"""

from __future__ import annotations

import getopt
import json
import os
import select
import socket
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

SOCKET: Final = "/run/peercron-sendmail.socket"
#: While the socket is up, this link names the program that takes the place of PROGRAM in the sandbox.
LINK: Final = "/run/peercron-sendmail"
PROGRAM: Final = "/usr/sbin/sendmail"
REQUEST_BYTES_MAX: Final = 256 * 1024
POLL_S: Final = 0.02

#: Values of -o that are passed on: the handling of dots, of errors, and the time of delivery.
_SETTINGS: Final = frozenset({"i", "m", "ee", "em", "ep", "eq", "ew", "db", "df", "di", "dq"})
#: These ask for delivery reports and tune the delivery. They are left out, because Exim gives them other meanings.
_IGNORED: Final = frozenset({"-B", "-N", "-O", "-R", "-U", "-V"})


def submission_arguments(given: Sequence[str]) -> list[str]:
    """Return the arguments for sendmail. Raises ValueError unless the given ones only submit a mail.

    >>> submission_arguments(["-FCron", "-ti", "root", "-oem"])
    ['-F', 'Cron', '-t', '-i', '-oem', '--', 'root']
    """
    try:
        options, addresses = getopt.gnu_getopt(list(given), "itvUb:f:o:r:B:F:N:O:R:V:")
    except getopt.GetoptError as error:
        raise ValueError(error.msg) from None
    arguments = []
    for option, value in options:
        if option in ("-f", "-r", "-F") and not value.startswith("-"):
            arguments += [option.replace("r", "f"), value]
        elif option + value in ("-i", "-t", "-v", "-bm", "-bs") or (option == "-o" and value in _SETTINGS):
            arguments.append(option + value)
        elif option not in _IGNORED:
            raise ValueError(f"option {option}{value} not recognized")
    if not addresses and not {"-t", "-bs"} & {option + value for option, value in options}:
        raise ValueError("no address")
    return [*arguments, *(["--", *addresses] if addresses else [])]


def is_needed() -> bool:
    """Return whether this process has the socket, and cannot use setuid and setgid programs itself."""
    return os.access(SOCKET, os.W_OK) and b"NoNewPrivs:\t1" in Path("/proc/self/status").read_bytes()


def is_client_unmounted() -> bool:
    """Return whether the sandbox has lost its sendmail. The kernel drops a mount when its file is replaced."""
    try:
        return is_needed() and not Path(PROGRAM).samefile(LINK)
    except OSError:
        return False


def request(arguments: Sequence[str], streams: Sequence[int], limit_s: float | None = None) -> int:
    """Let the service run sendmail with these descriptors as its standard streams, and return its exit code.

    Raises OSError, or TimeoutError after `limit_s`.
    """
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(limit_s)
        try:
            connection.connect(SOCKET)
            socket.send_fds(connection, [b"\n"], streams)
            connection.sendall(json.dumps(list(arguments)).encode() + b"\n")
            if answer := connection.recv(1):
                return answer[0]
            why = "no answer, so it is unknown whether the mail was accepted"
        except TimeoutError:
            raise
        except OSError as error:
            why = error.strerror or str(error)
    raise OSError(f"{SOCKET}: {why}; see `journalctl -u 'peercron-sendmail*'`; SocketUser= must be the node's user")


def serve(connection: socket.socket) -> None:
    """Answer one request. If the client goes away, kill sendmail, so that half a mail is not sent."""
    _, streams, _, _ = socket.recv_fds(connection, 1, 3)
    if len(streams) != 3:
        return
    try:
        with connection.makefile("rb") as lines:
            arguments = submission_arguments(json.loads(lines.readline(REQUEST_BYTES_MAX)))
        process = subprocess.Popen([PROGRAM, *arguments], stdin=streams[0], stdout=streams[1], stderr=streams[2])
    except ValueError as error:
        advice = (
            "in the sandbox of peercron, sendmail only submits mail; jobs of the users in --job-users run outside it"
        )
        os.write(streams[2], f"sendmail: {error}: {advice}\n".encode(errors="replace"))
        code = os.EX_USAGE
    except OSError as error:
        os.write(streams[2], f"sendmail: cannot run {PROGRAM}: {error.strerror}\n".encode())
        code = os.EX_UNAVAILABLE
    else:
        while process.poll() is None:
            if select.select([connection], [], [], POLL_S)[0]:
                process.kill()
                process.wait()
        code = process.returncode if process.returncode >= 0 else os.EX_TEMPFAIL
    finally:
        for stream in streams:
            os.close(stream)
    with suppress(ConnectionError):
        connection.sendall(bytes([code]))


def main() -> int:
    """Act as sendmail: this is the program peercron-sendmail."""
    try:
        return request(sys.argv[1:], (0, 1, 2))
    except OSError as error:
        sys.stderr.write(f"sendmail: {error}\n")
        return os.EX_TEMPFAIL


if __name__ == "__main__":
    serve(socket.socket(fileno=0))
