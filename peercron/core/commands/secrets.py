"""Commands for stored secrets. They carry only ciphertext."""

from __future__ import annotations

from peercron.core.commands.declaration import PLACE, Command, command
from peercron.core.model.secrets import Ciphertext


@command("set_secret", since=6, bounds=PLACE)
class SetSecret(Command):
    """Store a secret, or replace its value. Attempts that have started keep the old value."""

    namespace: str
    name: str
    ciphertext: Ciphertext


@command("delete_secret", since=6, bounds=PLACE)
class DeleteSecret(Command):
    """Delete a secret. Refused (conflict) while a job or a live run uses it."""

    namespace: str
    name: str


@command("reencrypt_secret", since=6, bounds=PLACE)
class ReencryptSecret(Command):
    """Store the same value under another key. Refused (stale_plan) unless the row still has the nonce `if_nonce`."""

    namespace: str
    name: str
    ciphertext: Ciphertext
    if_nonce: bytes
