"""Reads the secret that a reference names: a file, a variable of the node, a credential of systemd, or a stored one."""

from __future__ import annotations

import os
from collections.abc import Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING

from peercron.system.text.decoding import TextError, without_byte_order_mark

if TYPE_CHECKING:  # shepherds import this module, and must stay small
    from peercron.core.model.task_kinds import Reference

#: Maximum size of a file or systemd credential that a reference names.
SECRET_BYTES_MAX = 64 * 1024
#: Path -> content of the node's systemd credentials. It is filled only in a guardian that has its own unit, and that
#: therefore cannot open these files.
NODE_CREDENTIALS: dict[str, str] = {}
#: The default of `stored`, which maps the names of stored secrets to their values.
NONE_STORED: Mapping[str, str] = MappingProxyType({})


class Unresolved(Exception):
    """A secret could not be read. The message names the key and the place, and never contains the secret."""


def resolve_reference(
    key: str, reference: Reference, node: Mapping[str, str] = os.environ, stored: Mapping[str, str] = NONE_STORED
) -> str:
    """Return the prefix and the secret, for a header or a URL. It reads a file, so call it in a thread.

    White space around the secret and a byte order mark are removed. Raises Unresolved if the secret cannot be read, is
    empty, or is not one line of printable text.
    """
    secret = read_secret(key, reference.source, reference.value, node, stored).removeprefix("\ufeff").strip()
    if not secret or not secret.isprintable():
        flaw = "must be one line of printable text in UTF-8" if secret else "is empty"
        raise Unresolved(f"{key}: {reference.source} {reference.value} {flaw}")
    return reference.prefix + secret


def read_secret(
    key: str, source: str, place: str, node: Mapping[str, str], stored: Mapping[str, str] = NONE_STORED
) -> str:
    """Return a secret. A file loses its byte-order mark and its trailing newlines. `node` has the node's variables."""
    data = read_bytes(key, source, place, node, stored)
    if source in ("file", "credential"):
        try:
            data = without_byte_order_mark(data)
        except TextError as error:
            raise Unresolved(f"{key}: {source} {place} {error}") from None
    return os.fsdecode(data if source == "env" else data.rstrip(b"\r\n"))


def read_bytes(
    key: str, source: str, place: str, node: Mapping[str, str], stored: Mapping[str, str] = NONE_STORED
) -> bytes:
    """Return the unchanged content of a secret. Raises Unresolved, which starts with `key`."""
    match source:
        case "env":
            return os.fsencode(_variable(key, place, node))
        case "file":
            return _file(key, place, what="file")
        case "credential":
            return _file(key, _credential(key, place, node), what="credential")
        case "secret" if place in stored:
            return stored[place].encode()
        case "secret":
            raise Unresolved(f"{key}: the stored secret {place} is not available; see `peercron secret list`")
        case _:
            raise Unresolved(f"{key}: unknown source {source!r}")


def _variable(key: str, variable: str, node: Mapping[str, str]) -> str:
    try:
        return node[variable]
    except KeyError:
        raise Unresolved(f"{key}: the node has no variable {variable}") from None


def _credential(key: str, credential: str, node: Mapping[str, str]) -> str:
    if "/" in credential or credential in ("", ".", ".."):
        raise Unresolved(f"{key}: invalid credential name {credential!r}")
    return os.path.join(_variable(key, "CREDENTIALS_DIRECTORY", node), credential)


def _read(path: str) -> bytes:
    if path in NODE_CREDENTIALS:
        return os.fsencode(NODE_CREDENTIALS[path])
    with open(path, "rb") as file:
        return file.read(SECRET_BYTES_MAX + 1)


def _file(key: str, path: str, *, what: str) -> bytes:
    try:
        data = _read(path)
    except OSError as error:
        advice = "; the node reads it, so let the node's user read it" * isinstance(error, PermissionError)
        raise Unresolved(f"{key}: {what} {path}: {error.strerror}{advice}") from None
    if len(data) > SECRET_BYTES_MAX:
        raise Unresolved(f"{key}: {what} {path} is larger than {SECRET_BYTES_MAX} bytes")
    return data
