"""One-off jobs: `peercron exec` creates one for each command, and deletes it unless a host has failed."""

from __future__ import annotations

from typing import Final

from peercron.core.model.jobs import Definition
from peercron.core.model.triggers import ManualTrigger

NAMESPACE: Final = "exec"
OWNER: Final = "peercron exec"
#: After a run in which a host has failed, the job stays this long for a retry.
RETRY_MS_MAX: Final = 3_600_000


def is_one_off(definition: Definition) -> bool:
    is_by_hand = isinstance(definition.trigger, ManualTrigger) and not (definition.after or definition.queue)
    return definition.owner == OWNER and definition.namespace == NAMESPACE and is_by_hand
