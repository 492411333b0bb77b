"""Findings on the secrets of jobs and channels that this node lacks, or would lose."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from peercron.alerts.senders import missing_secret
from peercron.core.queries.secrets import all_ciphertexts
from peercron.formats.wire.secret_keys import CLUSTER_SECRET_BYTES_MIN, can_encrypt, has_scrypt
from peercron.node.assignments.secrets import derive_keys
from peercron.node.port import NodePort
from peercron.system.service_steps import advised, change_setting
from peercron.units import counted
from peercron.views.findings import Finding, warning


async def secret_findings(node: NodePort) -> list[Finding]:
    secrets = node.settings.secrets
    if len(secrets) < 2 or not node.state.secrets or not has_scrypt():
        return []
    _, second = await derive_keys(secrets)
    if not (count := sum(each.key_id == second.id for _, _, each in all_ciphertexts(node.state))):
        return []
    what = f"needs its second secret for {counted(count, 'stored secret')}"
    advice = (
        "keep --second-secret-file until all members have the same two secrets, and the leader has encrypted them anew"
        if can_encrypt(secrets)
        else advised(
            f"keep --second-secret-file, and give --secret-file a secret of at least {CLUSTER_SECRET_BYTES_MIN} bytes",
            change_setting("--secret-file"),
        )
    )
    return [warning("secrets_not_reencrypted", f"node {node.name}", what, advice)]


# Findings on channels whose secret this node lacks. Other members send for it, so nothing else shows that.

#: Time for reading all files. One may be on a share that hangs.
READ_S: Final = 1.0


async def channel_findings(node: NodePort) -> list[Finding]:
    """Return one finding if this node cannot read the secrets of some channels."""
    lacks = []
    with suppress(TimeoutError):
        async with asyncio.timeout(READ_S):
            for name, channel in tuple(node.state.channels.items()):
                if why := await missing_secret(channel):
                    lacks.append(f"channel {name} ({why})")
    if not lacks:
        return []
    what, advice = f"cannot send to {', '.join(lacks)}", "copy the secret from another member, readable for the node"
    return [warning("channel_secret_missing", f"node {node.name}", what, advice)]
