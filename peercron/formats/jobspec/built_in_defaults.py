"""The default values of the keys of a job. Rendered jobs leave out keys with their default value."""

from __future__ import annotations

from typing import Final

from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import ManualTrigger

DEFAULTS: Final = Definition(name="default", trigger=ManualTrigger(), task=CommandTask())
