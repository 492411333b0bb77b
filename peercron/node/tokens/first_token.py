"""Creates the first access token of a new cluster (--first-token). Such a cluster requires a token from the start.

All founders derive the same token from their secret. Each founder writes the token to the --first-token file, and
requires it from clients at once. The founders store the token as soon as the cluster serves requests.

A cluster that already runs without tokens never gets a first token. So only a node with a new data directory requires
the token from clients. The node stores the token only if the cluster is new too (`FirstToken.founds`).

A node may restart before the token is stored. A marker file in its data directory then tells it to go on requiring the
token.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.consensus.log_entry import BATCH, Entry
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.idempotency import Once
from peercron.core.model.tokens import FIRST_TOKEN, KnownTokens, Scope, Token
from peercron.errors import ConfigError, Problem
from peercron.formats.api.credentials import digest_of, founding_token, is_token, split_pin, with_pin
from peercron.formats.wire.untyped_msgpack import unpack
from peercron.node.data_dir.data_dir import DataDir, Identity, cluster_name
from peercron.system.host.atomic_files import atomic_file

NAME: Final = FIRST_TOKEN
#: Name of the marker file in the data directory. The file contains the time of the node's first start (UTC, in ms).
NOTE: Final = "founding"
#: Has the digest of the token that this node has written. A restart with a corrected secret may replace only that one.
WRITTEN_NOTE: Final = "first-token-digest"
#: How far the clocks of the founders may differ.
CLOCKS_DIFFER_MS: Final = 60_000


class FirstToken:
    """The first token of a new cluster. The node keeps this object until the cluster has stored a token.

    Args:
        data_dir: the node's data directory. It contains the marker file NOTE.
        token: the token.
        begun_ms: when this node was first started.
    """

    def __init__(self, data_dir: DataDir, token: str, begun_ms: int) -> None:
        self._data_dir, self._begun_ms = data_dir, begun_ms
        digest, scopes = digest_of(token), (Scope.ADMIN,)
        self.command = CreateToken(NAME, digest, scopes)
        #: Each founder sends the command. With this key, a late one does not bring back a token that was revoked.
        self.once = Once("first-token", digest)
        #: The result of `founds` from when the node has joined. A compaction of the log would change it.
        self.is_wanted: bool | None = None
        #: The tokens that this node accepts until the cluster has stored the first token.
        self.known = KnownTokens({digest: Token(NAME, scopes, begun_ms)}, required=True)

    def founds(self, log: Iterable[Entry]) -> bool:
        """Return whether the cluster is new: its first command was logged after this node's first start."""
        first = next((entry for entry, _, _ in log if entry[:1] == BATCH), None)
        return first is not None and unpack(first[len(BATCH) :])[1] >= self._begun_ms - CLOCKS_DIFFER_MS

    def settle(self) -> None:
        """Delete the marker file, because this node no longer founds a cluster."""
        self._data_dir.remove_note(WRITTEN_NOTE)
        self._data_dir.remove_note(NOTE)


def first_token(
    path: Path | None, identity: Identity, data_dir: DataDir, secret: bytes, now_ms: int, pin: str = ""
) -> FirstToken | None:
    """Write the first token to `path`, with the pin of `--tls auto`, and return it.

    Returns None if this node is not founding a cluster, or if `path` is None. The file of an earlier start then
    only gets the current pin.

    Raises:
        ConfigError: the file cannot be written, or contains something else.
    """
    if path is None:
        # Without --first-token, the cluster may begin to run without tokens, and must then never get a first token.
        # Delete the marker file, so that a later start with --first-token does not create one.
        data_dir.remove_note(NOTE)
        return None
    note = data_dir.read_note(NOTE)
    if not identity.founded or (note is None and identity.session):
        with suppress(OSError):  # the user may have taken the file away
            _renew_pin(path, pin)
        return None
    if note is None or not (note.isascii() and note.isdigit()):  # a power failure can leave it empty
        note = str(now_ms)
        data_dir.write_note(NOTE, note)
    token = founding_token(secret, cluster_name(identity.cluster))
    written = data_dir.read_note(WRITTEN_NOTE)
    _write(path, with_pin(token, pin), written)
    if written != digest_of(token).hex():
        data_dir.write_note(WRITTEN_NOTE, digest_of(token).hex())
    return FirstToken(data_dir, token, int(note))


def _write(path: Path, token: str, written: str | None) -> None:
    """Write the token to a file that only this user can read.

    The file may exist already, for example if founders on one host share it. Then it must contain the same token,
    or the one with the digest `written`, or nothing, as a power failure can leave it.
    """
    try:
        try:
            with atomic_file(path, durable=True, shared_folder=True, overwrite=False) as file:
                file.write(f"{token}\n".encode("ascii"))
        except FileExistsError:
            present = path.read_text(encoding="utf-8", errors="replace").strip()
            if split_pin(present)[0] == split_pin(token)[0]:
                _renew_pin(path, split_pin(token)[1])
            elif not present.strip("\0 \n") or digest_of(present).hex() == written:
                with atomic_file(path, durable=True, shared_folder=True) as file:
                    file.write(f"{token}\n".encode("ascii"))
            else:
                message = f"{path} contains something other than the first token of this cluster; remove the file"
                raise ConfigError([Problem("--first-token", message)]) from None
    except OSError as error:
        raise ConfigError([Problem("--first-token", f"cannot write {path}: {error.strerror}")]) from None


def _renew_pin(path: Path, pin: str) -> None:
    """Give the token in the file this pin, or none. An earlier start may have had another --tls, or another secret."""
    present = path.read_text(encoding="utf-8", errors="replace").strip()
    token = with_pin(split_pin(present)[0], pin)
    if is_token(present) and token != present:
        with atomic_file(path, durable=True, shared_folder=True) as file:
            file.write(f"{token}\n".encode("ascii"))
