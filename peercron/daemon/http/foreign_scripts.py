"""Refuses a script that has guessed the port of an application's node, and belongs to another application."""

from __future__ import annotations

from typing import Final
from urllib.parse import unquote

import msgspec
from aiohttp import web

from peercron.client.program_code import HEADER, ProgramCode
from peercron.core.model.task_kinds import ClassTask
from peercron.daemon.http.errors import BadRequest
from peercron.daemon.http.interfaces import node_of
from peercron.execution.attached.own_code import OwnCode, package_of

#: None: the node is not part of an application, and serves any script.
OWN_CODE: Final[web.AppKey[OwnCode | None]] = web.AppKey("own_code")


def check_script(request: web.Request) -> None:
    """Raise ConfigError if the request says that it comes from the code of another application."""
    if (text := request.headers.get(HEADER)) is None or (own := request.app[OWN_CODE]) is None:
        return
    try:
        script = msgspec.json.decode(text, type=ProgramCode)
    except (msgspec.DecodeError, UnicodeError) as error:
        raise BadRequest(f"header.{HEADER}", str(error)) from None

    def packages_of_jobs() -> set[str]:
        tasks = (job.definition.task for job in node_of(request).state.jobs.values())
        return {package_of(task.target) for task in tasks if isinstance(task, ClassTask)}

    own.check(script, unquote(request.headers.get("Peercron-Callee", "")), packages_of_jobs)
