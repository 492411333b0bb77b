"""Hands a mail to a mail server."""

from __future__ import annotations

import smtplib
import ssl
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from peercron.alerts.failures import NotHandedOver, NotSent, Rejected, ServerUnusable
from peercron.system.config.mail_server import MailServer
from peercron.system.net.tls.verification import verifying_context
from peercron.system.service_steps import advised, change_setting

#: Answers to DATA that concern the sender or the login, not the mail.
_NOT_OF_THE_MAIL: Final = frozenset({530, 535, 538})


class Receipt(NamedTuple):
    """A mail was accepted for at least one address. The other addresses are listed with their answers."""

    answer: str
    #: Refused for now (4xx, or an answer that makes no sense), and for good (5xx).
    deferred: Mapping[str, str] = {}
    refused: Mapping[str, str] = {}

    @property
    def text(self) -> str:
        later = [f"not yet to {address}: {why}" for address, why in self.deferred.items()]
        return "; ".join([self.answer, *later, *(f"not to {address}: {why}" for address, why in self.refused.items())])


def submit(server: MailServer, sender: str, addresses: Sequence[str], mail: bytes, limit_s: float) -> Receipt:
    """Send a mail, and wait at most `limit_s` for each answer.

    Raises OSError if the connection, TLS or the login fails, and NotSent if the server takes the mail for nobody.
    """
    failure: type[ConnectionError] = ServerUnusable
    try:
        with _connection(server, limit_s) as client:
            _greet(client, server)
            failure = ConnectionError  # from here on, the server may have the mail
            return _transfer(client, sender, addresses, mail)
    except ssl.SSLCertVerificationError as error:
        advice = "name the host as its certificate does, and add a private CA to this host or to SSL_CERT_FILE"
        why = error.verify_message.rstrip(".")
        raise failure(f"{server.address}: the certificate is not valid: {why}; {advice}") from None
    except ssl.SSLError as error:
        advice = "; a port with STARTTLS, such as 587, needs smtp://" * server.has_implicit_tls
        raise failure(f"{server.address}: TLS failed: {error.reason or error}{advice}") from None
    except smtplib.SMTPResponseException as error:
        raise _not_sent((error.smtp_code, error.smtp_error), is_of_host=failure is ServerUnusable) from None
    except OSError as error:
        advice = "; port 465 needs smtps://" * (server.port == smtplib.SMTP_SSL_PORT and not server.has_implicit_tls)
        raise failure(advised(f"{server.address}: {error.strerror or error}{advice}", error)) from None


@contextmanager
def _connection(server: MailServer, limit_s: float) -> Iterator[smtplib.SMTP]:
    """Connect to a mail server, and send QUIT at the end. Errors of QUIT are ignored: the result is already known."""
    client = (
        smtplib.SMTP_SSL(server.host, server.port, timeout=limit_s, context=verifying_context())
        if server.has_implicit_tls
        else smtplib.SMTP(server.host, server.port, timeout=limit_s)
    )
    try:
        yield client
    finally:
        with suppress(OSError):
            client.quit()
        client.close()


def _greet(client: smtplib.SMTP, server: MailServer) -> None:
    """Change to TLS and log in. Without a login, STARTTLS is optional and takes any certificate, as between servers."""
    client.ehlo_or_helo_if_needed()
    if not server.has_implicit_tls and client.has_extn("starttls"):
        client.starttls(context=verifying_context() if server.user else None)
        client.ehlo_or_helo_if_needed()
    elif not server.has_implicit_tls and server.user:
        raise ConnectionError("the server offers no STARTTLS, and a password is never sent without TLS")
    if server.user:
        _log_in(client, server)


def _log_in(client: smtplib.SMTP, server: MailServer) -> None:
    """Log in with one try. `SMTP.login` tries a wrong password with each mechanism, and takes only ASCII."""
    offered = client.esmtp_features.get("auth", "").upper().split()
    user, password, both = (
        b64encode(text.encode()).decode()
        for text in (server.user, server.password, f"\0{server.user}\0{server.password}")
    )
    if "PLAIN" in offered:
        first, replies = "PLAIN", [both]
    elif "LOGIN" in offered:
        first, replies = "LOGIN", [user, password]
    else:
        raise ConnectionError(f"the server offers no login with PLAIN or LOGIN, but: {', '.join(offered) or 'none'}")
    answer = client.docmd("AUTH", first)
    while answer[0] == 334 and replies:
        answer = client.docmd(replies.pop(0))
    if answer[0] != 235:
        text = _text(answer)
        for secret in (both, password, server.password):
            text = text.replace(secret, "(secret)")
        reason = f"the login of {server.user} failed: {text}; check the user and the password of --smtp"
        raise ConnectionError(advised(reason, change_setting("--smtp")))


def _transfer(client: smtplib.SMTP, sender: str, addresses: Sequence[str], mail: bytes) -> Receipt:
    is_international = not mail.isascii() or not "".join([sender, *addresses]).isascii()
    if is_international and not client.has_extn("smtputf8"):
        raise NotSent("the server lacks SMTPUTF8, so an address must be ASCII before its @")
    options = ["SMTPUTF8", *["BODY=8BITMIME"] * client.has_extn("8bitmime")] if is_international else []
    if (answer := client.mail(sender, options))[0] >= 400:
        raise _not_sent(answer, is_of_host=True)
    answers = {address: client.rcpt(address) for address in addresses}
    deferred = {address: _text(each) for address, each in answers.items() if each[0] // 100 != 2 and each[0] < 500}
    refused = {address: _text(each) for address, each in answers.items() if each[0] >= 500}
    if len(deferred) + len(refused) == len(answers):
        why = "; ".join(f"{address}: {_text(each)}" for address, each in answers.items())
        raise (NotSent if deferred else NotHandedOver)(why, is_temporary=not refused)
    if (answer := client.data(mail))[0] != 250:
        raise Rejected(_text(answer)) if answer[0] >= 500 and answer[0] not in _NOT_OF_THE_MAIL else _not_sent(answer)
    return Receipt(_text(answer), deferred, refused)


def _not_sent(answer: tuple[int, bytes | str], *, is_of_host: bool = False) -> NotSent:
    """`is_of_host`: the server has seen no mail yet, so it objects to this host or its sender."""
    is_temporary = 400 <= answer[0] < 500
    return (NotHandedOver if is_of_host and not is_temporary else NotSent)(_text(answer), is_temporary=is_temporary)


def _text(answer: tuple[int, bytes | str]) -> str:
    code, text = answer
    return " ".join([str(code), *(text if isinstance(text, str) else text.decode(errors="replace")).split()])
