"""Writes mails, and sends them through a mail server or through this host's sendmail program."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import Container, Sequence
from dataclasses import field, replace
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import formataddr, formatdate, unquote
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from peercron.alerts import sendmail_socket
from peercron.alerts.failures import MeansMissing, NotHandedOver, NotSent, Rejected, ServerUnusable
from peercron.alerts.scratch_files import scratch_file
from peercron.alerts.smtp import Receipt, submit
from peercron.first_use import dataclass, lazy_pattern
from peercron.system.config.mail_server import ascii_domain, parse_mail_server, read_password
from peercron.system.service_steps import advised, change_setting
from peercron.system.text.mail_addresses import invalid_address

if TYPE_CHECKING:  # a worker sends mail without the modules of alerts
    from peercron.alerts.message import Message
    from peercron.system.config.settings import Settings
    from peercron.system.config.worker_settings import WorkerSettings

#: Time limit for each answer of a mail server, and for the sendmail program.
SERVER_S: Final = 15.0
SENDMAIL: Final = ("sendmail", "/usr/sbin/sendmail", "/usr/lib/sendmail")
#: At most this much of an error or a warning of sendmail is kept.
ERROR_BYTES_MAX: Final = 1_000
#: Exit code of sendmail -> its meaning: EX_DATAERR and EX_TEMPFAIL. With any other, this host cannot send the mail.
_SENDMAIL_FAILURES: Final[dict[int, type[NotSent]]] = {65: Rejected, 75: NotSent}

#: A sender: `NAME <ADDRESS>` or `ADDRESS`, and perhaps `(COMMENT)`.
_SENDER: Final = lazy_pattern(r"(?:(?P<name>.*)<(?P<enclosed>[^<>]*)>|(?P<bare>[^(]*))\s*(?:\((?P<comment>.*)\))?")
#: The address of a sender. It may be empty, as in `<>`, which asks for no bounces.
_SENDER_ADDRESS: Final = lazy_pattern(r'(?:(?:"[^"]*"|[^\s@,<>"]+)(?:@[^\s@,<>"]+)?)?')


@dataclass(frozen=True, slots=True)
class MailSettings:
    """How a node sends mail. `server` is the value of --smtp, or "" to use the sendmail program."""

    server: str = field(repr=False)
    sender: str
    #: Read for each mail, so that a new password needs no restart.
    password_file: Path | None = None


class Letter(NamedTuple):
    """A mail that is no alert. The fields mean what they mean in a `Message`."""

    id: str
    title: str
    text: str


def mail_settings(settings: Settings | WorkerSettings, sender: str = "") -> MailSettings:
    """Return how a node sends mail. `sender` replaces the node's own address."""
    sender = sender or settings.mail_from or f"peercron@{socket.gethostname()}"
    return MailSettings(settings.smtp, sender, settings.smtp_password_file)


def send_mail(
    settings: MailSettings, addresses: Sequence[str], message: Message | Letter, only: Container[str] | None = None
) -> Receipt:
    """Send a message as mail. Raises NotSent, or OSError if the mail server cannot be used at all.

    `only`: the deferred addresses of an earlier receipt. The mail then goes to these alone, with the same header.
    """
    given = [stripped for address in addresses if (stripped := address.strip())]
    if (wrong := invalid_address(",".join(given))) is not None:
        raise NotSent(f"invalid address: {wrong!r} is not like ops@example.org")
    try:
        name, sender = _name_and_address(settings.sender)
        sender, receivers = _with_ascii_domain(sender), list(dict.fromkeys(map(_with_ascii_domain, given)))
        author = formataddr((name, sender)) if sender.isascii() else settings.sender
        mail = _mail_of(author, receivers, message, is_for_server=bool(settings.server))
    except Exception as error:  # the library raises errors of many types for an invalid address
        raise NotSent(f"invalid address: sender {settings.sender!r}, receivers {', '.join(given)!r}") from error
    receivers = [address for address in receivers if only is None or address in only]
    if not receivers:
        return Receipt("no address is left")
    if not settings.server:
        return _through_sendmail(sender, receivers, mail)
    server = parse_mail_server(settings.server)
    if settings.password_file is not None:
        try:
            server = replace(server, password=read_password(settings.password_file))
        except OSError as error:
            raise ServerUnusable(str(error)) from None
    return submit(server, sender, receivers, mail, SERVER_S)


def _name_and_address(sender: str) -> tuple[str, str]:
    """Return the name and the address of a sender. Raises ValueError if it has no valid address.

    The result of `email.utils.parseaddr` depends on the Python. Newer ones return an empty address for
    `cron [prod] <cron@example.org>`, and the mail would leave without a sender.
    """
    if (found := _SENDER.fullmatch(sender.strip())) is None:
        raise ValueError(sender)
    address = (found["enclosed"] or found["bare"] or "").strip()
    if not _SENDER_ADDRESS.fullmatch(address):
        raise ValueError(sender)
    return unquote((found["name"] or found["comment"] or "").strip()), address


def _with_ascii_domain(address: str) -> str:
    local, at, domain = address.rpartition("@")
    return f"{local}@{ascii_domain(domain)}" if at else address


def _mail_of(author: str, receivers: Sequence[str], message: Message | Letter, *, is_for_server: bool) -> bytes:
    """Return a mail. For a server it is ASCII, unless an address is not. sendmail converts a mail itself."""
    policy = SMTP.clone(cte_type="7bit") if is_for_server else SMTP.clone(linesep="\n")
    mail = EmailMessage(policy=policy.clone(utf8=not "".join([author, *receivers]).isascii()))
    mail["Subject"] = " ".join(message.title.split())
    mail["From"], mail["To"] = author, ", ".join(receivers)
    mail["Message-ID"] = f"<{message.id}@peercron>"
    mail["Date"] = formatdate(usegmt=True)  # sendmail adds a missing date, but a mail server does not
    mail["Auto-Submitted"] = "auto-generated"
    mail.set_content(message.text, cte="quoted-printable" if "\0" in message.text else None)
    return mail.as_bytes()


def sendmail_program() -> str | None:
    """Return the path of this host's sendmail program, or None if it is not installed."""
    return next(filter(None, map(shutil.which, SENDMAIL)), None)


def _through_sendmail(sender: str, addresses: Sequence[str], mail: bytes) -> Receipt:
    program, arguments = sendmail_program(), ["-i", "-f", sender, "--", *addresses]
    if program is None:
        raise MeansMissing(advised("this host has no sendmail; set --smtp HOST:PORT", change_setting("--smtp")))
    with scratch_file(mail) as given, scratch_file() as output:
        try:
            # The socket is used directly, because an upgrade of the mail package unmounts its client from the sandbox.
            if sendmail_socket.is_needed() and Path(program).samefile(sendmail_socket.PROGRAM):
                code = sendmail_socket.request(arguments, (given.fileno(), output.fileno(), output.fileno()), SERVER_S)
            else:
                command = [program, *arguments]
                done = subprocess.run(command, stdin=given, stdout=output, stderr=output, timeout=SERVER_S, check=False)
                code = done.returncode
        except (subprocess.TimeoutExpired, TimeoutError):
            raise NotSent(f"sendmail: not finished within {SERVER_S:g} s") from None
        output.seek(0)
        why = output.read(ERROR_BYTES_MAX).decode(errors="replace").strip()
    if code:
        failure = _SENDMAIL_FAILURES.get(code, NotHandedOver if code > 0 else NotSent)
        raise failure(f"sendmail: exit code {code}: {why}", is_temporary=code == os.EX_TEMPFAIL)
    return Receipt("accepted by sendmail" + f": {why}" * bool(why))
