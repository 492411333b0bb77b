"""Reads the options of `peercron service install`: the variables to set, and the secrets to store."""

from __future__ import annotations

import codecs
import getpass
import os
import re
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from peercron.cli.service.unit_files import CREDENTIALS, WORKER, Service
from peercron.errors import ConfigError, Problem
from peercron.formats.api.credentials import is_token, split_pin
from peercron.system.config.fields import FIELDS, WORKER_FIELDS, Field, Kind, read
from peercron.system.net.address import PEER_PORT, with_port
from peercron.system.net.node_urls import node_url
from peercron.system.text.decoding import decode_text, without_byte_order_mark

#: Key -> the setting, of nodes if both have it. The units decide the two that are left out.
OPTIONS: Final = {
    spec.key: next((each for each in FIELDS if each.key == spec.key), spec)
    for spec in (*FIELDS, *WORKER_FIELDS)
    if spec.key not in ("first_token", "guardian_socket")
}
CREDENTIAL_BYTES_MAX: Final = 65_536


@dataclass(slots=True)
class Given:
    """Both tables have the keys of settings. An empty value removes the setting."""

    values: dict[str, str] = field(default_factory=dict)
    credentials: dict[str, bytes] = field(default_factory=dict, repr=False)


def read_given(service: Service, flags: Mapping[str, str | tuple[str, ...] | None]) -> Given:
    """Read the options, and the files of those that are secret. Raises ConfigError with all problems."""
    texts = {key: raw if isinstance(raw, str) else ",".join(raw) for key, raw in flags.items() if raw or raw == ""}
    own = {spec.key: spec for spec in service.fields}
    misplaced = "is a setting of nodes, not of workers" if service is WORKER else "requires --worker"
    problems = [Problem(OPTIONS[key].flag, misplaced) for key in texts if key not in own]
    piped = [OPTIONS[key].flag for key in CREDENTIALS if texts.get(key) == "-"]
    if len(piped) > 1 and not sys.stdin.isatty():
        problems.append(Problem(" and ".join(piped), "only one can read the pipe; give a file for the other"))
    if problems:
        raise ConfigError(problems)
    given = Given()
    for key, text in texts.items():
        try:
            if key in CREDENTIALS:
                given.credentials[key] = _credential(key, text)
            else:
                given.values[key] = text and _variable(own[key], text, is_insecure=bool(texts.get("insecure")))
        except ValueError as error:
            problems.append(Problem(own[key].flag, str(error)))
    if problems:
        raise ConfigError(problems)
    return given


def _variable(spec: Field, text: str, *, is_insecure: bool) -> str:
    value = read(spec, text)
    if spec.kind is Kind.PATH:
        return os.path.abspath(str(value))  # the unit has another working directory
    if spec.key in ("peers", "join", "self"):
        hosts = [value] if isinstance(value, str) else value
        return ",".join(with_port(each, PEER_PORT) for each in hosts)
    if spec.key == "addr":
        return ",".join(node_url(each, uses_tls=not is_insecure) for each in value)
    return text.strip()


def _credential(key: str, name: str) -> bytes:
    """Return the secret or the token in a file. Raises ValueError, which never quotes the content."""
    if not name:
        if key == "secret_file":
            raise ValueError("cannot be removed, because the service always has a secret")
        return b""
    source = "the input" if name == "-" else name
    content = _content(name, key.removesuffix("_file").replace("_", " "))
    if len(content) > CREDENTIAL_BYTES_MAX:
        raise ValueError(f"{source} must have at most {CREDENTIAL_BYTES_MAX} bytes")
    if key == "proxy_secret_file":
        content = without_byte_order_mark(content)
    if not content.strip():
        raise ValueError(f"{source} is empty")
    if key == "token_file":
        token = decode_text(content).strip()
        if not is_token(split_pin(token)[0]):
            raise ValueError(
                f"{source} must have only a token, like pcr_…; create one on a member: "
                "sudo peercron token create NAME --scope worker --group GROUP --out FILE"
            )
        return token.encode()
    secret = content.strip()  # a node takes all other bytes as they are, so converting them would make another secret
    is_wide = re.fullmatch(rb"\0?([\t-~]\0)+[\t-~]?", content)
    if is_wide or secret.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise ValueError(f"{source} has a byte-order mark or is UTF-16; copy the file of a member without an editor")
    if secret.startswith(b"pcr_"):
        raise ValueError(f"{source} has an access token; the secret is in {CREDENTIALS['secret_file']} of a member")
    return secret


def _content(name: str, noun: str) -> bytes:
    try:
        if name != "-":
            with open(name, "rb") as file:
                return file.read(CREDENTIAL_BYTES_MAX + 1)
        if sys.stdin.isatty():
            return os.fsencode(getpass.getpass(f"Paste the {noun} (it is not shown): "))
        return sys.stdin.buffer.read(CREDENTIAL_BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(f"cannot read {name}: {error.strerror}") from None
