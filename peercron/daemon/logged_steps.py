"""Adds the commands of the service to the warnings in the log of a node or a worker."""

from __future__ import annotations

import logging

from peercron.system.config.own_service import own_data_dir, own_unit
from peercron.system.config.service_steps import Installation, step_lines
from peercron.system.service_steps import steps_of


def log_service_steps() -> None:
    """Give each warning with an advice the field `steps`, if this process is a service."""
    if not (unit := own_unit()):
        return
    is_worker = unit != "peercron"
    # A member also logs the advice that it gives to others.
    service = Installation(is_worker, own_data_dir(), is_own=is_worker)

    def add_steps(record: logging.LogRecord) -> bool:
        if record.levelno >= logging.WARNING:
            steps = steps_of(getattr(record, "reason", ""), getattr(record, "advice", ""))
            if lines := step_lines(steps, service):
                record.steps = "; ".join(lines)
        return True

    for handler in logging.getLogger().handlers:
        if isinstance(handler, logging.StreamHandler):
            handler.addFilter(add_steps)
