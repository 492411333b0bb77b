"""While the secret of the cluster is changed, the leader encrypts the stored secrets anew with its first secret."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from peercron.core.commands.secrets import ReencryptSecret
from peercron.core.queries.secrets import all_ciphertexts
from peercron.errors import ProposalError, Refused
from peercron.formats.wire.secret_keys import can_encrypt, has_scrypt
from peercron.node.assignments.secrets import derive_keys
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import in_parts

log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 2.0
PREPARE_EVERY_S: Final = 10.0
PROPOSE_S: Final = 5.0
#: Number of secrets that are proposed together.
BATCH: Final = 16


async def prepare_keys(node: NodePort) -> None:
    """Derive the keys once the cluster has stored secrets. Otherwise the first attempt does that, in the event loop."""
    if node.state.secrets:
        await derive_keys(node.settings.secrets)


async def reencrypt_secrets(node: NodePort) -> None:
    """Move all rows from the second secret to the first, if this node leads. After a failure, the next call goes on."""
    secrets = node.settings.secrets
    if node.leader() != node.name or not node.state.secrets or len(secrets) < 2 or not can_encrypt(secrets):
        return
    if not has_scrypt():  # the problem `unreadable_secrets` says so
        return
    first, second = await derive_keys(secrets)
    for part in in_parts([row for row in all_ciphertexts(node.state) if row[2].key_id == second.id], BATCH):
        commands = [
            ReencryptSecret(namespace, name, first.encrypt(value, namespace=namespace, name=name), old.nonce)
            for namespace, name, old in part
            if (value := second.decrypt(old, namespace=namespace, name=name)) is not None
        ]
        for result in await asyncio.gather(
            *[node.propose(each, PROPOSE_S) for each in commands], return_exceptions=True
        ):
            if isinstance(result, Refused):  # somebody has changed the secret meanwhile
                continue
            if isinstance(result, ProposalError):
                log.info("secrets_not_reencrypted", extra={"reason": str(result)})
                return
            if isinstance(result, BaseException):
                raise result
