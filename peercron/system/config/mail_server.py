"""The value of --smtp: a mail server, and the login at it."""

from __future__ import annotations

import re
from dataclasses import field
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from peercron.first_use import dataclass
from peercron.system.host.file_status import is_file
from peercron.system.net.address import join_address, split_address
from peercron.system.text.decoding import TextError, decode_text

FORMS: Final = "HOST:PORT, smtp://USER@HOST:587 or smtps://USER@HOST:465"
PASSWORD_BYTES_MAX: Final = 16 * 1024


@dataclass(frozen=True, slots=True)
class MailServer:
    host: str
    port: int
    #: True: the connection begins with TLS (smtps). False: it changes to TLS with STARTTLS.
    has_implicit_tls: bool = False
    #: Empty: no login.
    user: str = ""
    password: str = field(default="", repr=False)

    @property
    def address(self) -> str:
        return join_address(self.host, self.port)


def parse_mail_server(text: str) -> MailServer:
    """Parse the value of --smtp. Raises ValueError, whose text quotes no part of the value: each may be a password.

    The login ends at the last @, so only a % in it must be encoded.

    >>> parse_mail_server("smtps://cron@example.org:a/b%25c@mail.example.org")
    MailServer(host='mail.example.org', port=465, has_implicit_tls=True, user='cron@example.org')
    """
    scheme, has_scheme, rest = text.partition("://")
    scheme, rest = (scheme.lower(), rest.removesuffix("/")) if has_scheme else ("", text)
    login, has_login, address = rest.rpartition("@")
    if scheme not in ("smtp", "smtps") and (has_scheme or has_login):
        raise ValueError(f"must be {FORMS}; a login needs smtp:// or smtps:// before it")
    user, _, password = login.partition(":")
    if has_login and not user:
        raise ValueError(f"has no user before the @; must be {FORMS}")
    if scheme and (":" not in address or address.endswith("]")):
        address += f":{465 if scheme == 'smtps' else 587 if user else 25}"
    try:
        host, _, port_text = address.rpartition(":")
        host, port = split_address(f"{ascii_domain(host)}:{port_text}")
    except ValueError:
        raise ValueError(f"is not {FORMS}; an IPv6 address must be in brackets") from None
    return MailServer(host, port, scheme == "smtps", unquote(user), unquote(password))


def shown_mail_server(text: str) -> str:
    """Return the value of --smtp without its password. Of an invalid value, any part may be the password.

    >>> shown_mail_server("smtp://me:12/a@b@host"), shown_mail_server("host:25"), shown_mail_server("me:secret")
    ('smtp://me:***@host', 'host:25', '***')
    """
    try:
        return re.sub(r"(://[^:]*:).*@", r"\1***@", text) if parse_mail_server(text).password else text
    except ValueError:
        return "***" if text else ""


def ascii_domain(domain: str) -> str:
    """Return a domain as DNS has it. Raises ValueError if it is not valid.

    >>> ascii_domain("Straße.example")
    'xn--strae-oqa.example'
    """
    if domain.isascii():
        return domain
    import idna  # imported here because its tables are large, and few domains need them

    return idna.encode(domain, uts46=True).decode()


def read_password(path: Path) -> str:
    """Return the first line of a file. Raises OSError if it has no password; the error quotes nothing of the file."""
    try:
        if not is_file(path):  # reading a pipe could wait for ever
            raise FileNotFoundError(0, "there is no such regular file")
        with path.open("rb") as file:
            text = decode_text(file.read(PASSWORD_BYTES_MAX))
    except OSError as error:
        raise OSError(f"cannot read {path}: {error.strerror}") from None
    except TextError:
        raise OSError(f"cannot read {path}: it must be text in UTF-8") from None
    if not (password := text.replace("\r", "\n").partition("\n")[0]).strip():
        raise OSError(f"{path} must have the password in its first line")
    return password
