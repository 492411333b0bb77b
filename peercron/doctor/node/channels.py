"""Findings on channels whose secret this node lacks. Other members send for it, so nothing else shows that."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from peercron.alerts.senders import missing_secret
from peercron.node.port import NodePort
from peercron.views.findings import Finding, warning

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
