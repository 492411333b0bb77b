"""One-off jobs: `peercron exec` creates one for each command, and deletes it when its only run has ended."""

from __future__ import annotations

from typing import Final

from peercron.core.model.jobs import Definition
from peercron.core.model.triggers import ManualTrigger

NAMESPACE: Final = "exec"
OWNER: Final = "peercron exec"


def is_one_off(definition: Definition) -> bool:
    is_by_hand = isinstance(definition.trigger, ManualTrigger) and not (definition.after or definition.queue)
    return definition.owner == OWNER and definition.namespace == NAMESPACE and is_by_hand
