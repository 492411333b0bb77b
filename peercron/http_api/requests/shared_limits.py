"""Words the refusal at a limit that all namespaces share for its caller. `views.teams.shared_limits` decides."""

from __future__ import annotations

from typing import Final

from peercron.access.rights import NO_RIGHTS, Rights
from peercron.clock import Clock
from peercron.errors import Refused
from peercron.node.port import NodePort
from peercron.views.teams.shared_limits import LIMITS, Usage, limit_of, refusal_at_limit

#: A count that took longer than EXPENSIVE_S is reused for REUSED_S, because a client may be refused in a loop.
EXPENSIVE_S: Final = 0.002
REUSED_S: Final = 5.0
#: Noun of one of LIMITS -> until when its usage is reused, and that usage.
Usages = dict[str, tuple[float, Usage]]


def refusal_in_words(refused: Refused, node: NodePort, rights: Rights, clock: Clock, usages: Usages) -> str:
    """Return the message of a refusal. A caller without rights, such as a signed webhook, gets the plain one."""
    if refused.code != "limit" or (limit := limit_of(refused.reason)) is None or rights == NO_RIGHTS:
        return refused.message
    began_s, (until_s, usage) = clock.monotonic(), usages.get(limit.noun, (float("-inf"), Usage()))
    if began_s >= until_s:
        usage = limit.usage(node.state)
        if clock.monotonic() - began_s > EXPENSIVE_S and limit in LIMITS.values():
            usages[limit.noun] = began_s + REUSED_S, usage
    return refusal_at_limit(refused.reason, limit, usage, rights)
