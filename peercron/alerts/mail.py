"""Sends mail through a mail server, or through this host's sendmail program."""

from __future__ import annotations

import re
import shutil
import smtplib
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import formatdate
from typing import Final, NamedTuple

from peercron.alerts.message import Message
from peercron.config.settings import Settings
from peercron.net.address import split_address

#: Time limit for each answer of a mail server, and for the sendmail program.
SERVER_S: Final = 15.0
SENDMAIL: Final = ("sendmail", "/usr/sbin/sendmail", "/usr/lib/sendmail")

#: An address, or the name of a local user.
_ADDRESS: Final = re.compile(r"[^\s@,<>\"]+@[^\s@,<>\"]+|[\w.-]+")


class NotDelivered(Exception):
    """The mail was not accepted. The error says why."""


class MailSettings(NamedTuple):
    """How a node sends mail. `server` is the host:port of a mail server, or "" to use the sendmail program."""

    server: str
    sender: str


def invalid_address(addresses: str) -> str | None:
    """Return the first invalid address in a comma-separated list, or None if all addresses are valid.

    A list without any address is invalid too. In that case the whole text is returned.

    >>> invalid_address("ops@example.org, root,"), invalid_address("ops at example.org"), invalid_address(",")
    (None, 'ops at example.org', ',')
    """
    given = [stripped for address in addresses.split(",") if (stripped := address.strip())]
    return next((each for each in given if not _ADDRESS.fullmatch(each)), None if given else addresses)


def sender_of(settings: Settings) -> str:
    """Return the address from which a node sends mail."""
    return settings.mail_from or f"peercron@{socket.gethostname()}"


def send_mail(settings: MailSettings, addresses: Sequence[str], message: Message) -> str:
    """Send a message as mail. Returns the answer of the server or of sendmail. Raises NotDelivered or OSError."""
    receivers = [stripped for address in addresses if (stripped := address.strip())]
    if (wrong := invalid_address(",".join(receivers))) is not None:
        raise NotDelivered(f"invalid address: {wrong!r} is not like ops@example.org")
    try:
        mail = _mail_of(settings.sender, receivers, message)
    except Exception as error:  # the library raises errors of many types for an invalid address
        raise NotDelivered(
            f"invalid address: sender {settings.sender!r}, receivers {', '.join(receivers)!r}"
        ) from error
    if settings.server:
        return _through_server(settings, receivers, mail)
    return _through_sendmail(settings, receivers, mail)


def _mail_of(sender: str, receivers: Sequence[str], message: Message) -> bytes:
    mail = EmailMessage(policy=SMTP)
    mail["Subject"] = " ".join(message.title.split())
    mail["From"], mail["To"] = sender, ", ".join(receivers)
    mail["Message-ID"] = f"<{message.id}@peercron>"
    mail["Date"] = formatdate(usegmt=True)  # sendmail adds a missing date, but a mail server does not
    mail["Auto-Submitted"] = "auto-generated"
    mail.set_content(message.text)
    return mail.as_bytes()


def _through_server(settings: MailSettings, addresses: Sequence[str], mail: bytes) -> str:
    host, port = split_address(settings.server)
    try:
        with _connection(host, port) as server:
            server.ehlo()
            if server.has_extn("starttls"):
                server.starttls()
                server.ehlo()
            _check(server.mail(settings.sender))
            refused = [text for address in addresses if (text := _refusal(address, server.rcpt(address)))]
            if len(refused) == len(addresses):
                raise NotDelivered("; ".join(refused))
            answer = _check(server.data(mail))
            return "; ".join([answer, *(f"not to {text}" for text in refused)])
    except smtplib.SMTPException as error:
        raise NotDelivered(str(error)) from None
    except UnicodeEncodeError as error:
        raise NotDelivered(f"invalid address: mail addresses must not contain {error.object[error.start]!r}") from None


@contextmanager
def _connection(host: str, port: int) -> Iterator[smtplib.SMTP]:
    """Connect to a mail server, and send QUIT at the end. Errors of QUIT are ignored: the result is already known."""
    server = smtplib.SMTP(host, port, timeout=SERVER_S)
    try:
        yield server
    finally:
        with suppress(smtplib.SMTPException, OSError):
            server.quit()
        server.close()


def _refusal(address: str, answer: tuple[int, bytes]) -> str:
    """Return why the server refuses mail for an address, or "" if it accepts the address."""
    try:
        _check(answer)
    except NotDelivered as error:
        return f"{address}: {error}"
    return ""


def _check(answer: tuple[int, bytes]) -> str:
    """Return the server's answer as text. Raises NotDelivered if the server has refused."""
    text = f"{answer[0]} {answer[1].decode(errors='replace')}"
    if answer[0] >= 400:
        raise NotDelivered(text)
    return text


def sendmail_program() -> str | None:
    """Return the path of this host's sendmail program, or None if it is not installed."""
    return next(filter(None, map(shutil.which, SENDMAIL)), None)


def _through_sendmail(settings: MailSettings, addresses: Sequence[str], mail: bytes) -> str:
    program = sendmail_program()
    if program is None:
        raise NotDelivered("this host has no sendmail; set --smtp HOST:PORT")
    command = [program, "-i", "-f", settings.sender, "--", *addresses]
    try:
        done = subprocess.run(command, input=mail, capture_output=True, timeout=SERVER_S, check=False)
    except subprocess.TimeoutExpired:
        raise NotDelivered(f"sendmail: not finished within {SERVER_S:g} s") from None
    if done.returncode:
        raise NotDelivered(f"sendmail: exit code {done.returncode}: {done.stderr.decode(errors='replace').strip()}")
    return "accepted by sendmail"
