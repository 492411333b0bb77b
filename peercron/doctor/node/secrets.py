"""Finding on the stored secrets that would be lost if this node dropped its second secret now."""

from __future__ import annotations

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
