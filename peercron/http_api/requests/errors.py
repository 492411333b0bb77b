"""Turns errors into the status and the body of a response (RFC 9457, application/problem+json)."""

from __future__ import annotations

import logging
from http import HTTPStatus
from typing import Any, Final

from peercron.core.reasons import parts_of, words
from peercron.errors import Compacted, ConfigError, PeercronError, Problem, Refused
from peercron.formats.service_steps import step_views
from peercron.node.port import NodePort
from peercron.system.host.full_disk_errors import disk_full
from peercron.system.service_steps import SEE_LOG, advised

log = logging.getLogger(__name__)

#: Error code -> HTTP status. Any other code means 500, unless the error has a `status` of its own.
STATUS: Final = {
    "invalid": HTTPStatus.UNPROCESSABLE_ENTITY,
    "too_large": HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
    "snapshot_damaged": HTTPStatus.UNPROCESSABLE_ENTITY,
    "snapshot_too_new": HTTPStatus.UNPROCESSABLE_ENTITY,
    "unauthenticated": HTTPStatus.UNAUTHORIZED,
    "forbidden": HTTPStatus.FORBIDDEN,
    "not_found": HTTPStatus.NOT_FOUND,
    "conflict": HTTPStatus.CONFLICT,
    "not_ready": HTTPStatus.CONFLICT,
    "removed": HTTPStatus.CONFLICT,
    "stale_token": HTTPStatus.CONFLICT,
    "stale_plan": HTTPStatus.CONFLICT,
    "limit": HTTPStatus.CONFLICT,
    "locked": HTTPStatus.CONFLICT,
    "deadlock": HTTPStatus.CONFLICT,
    "unsupported": HTTPStatus.CONFLICT,
    "stale_session": HTTPStatus.SERVICE_UNAVAILABLE,
    "no_leader": HTTPStatus.SERVICE_UNAVAILABLE,
    "busy": HTTPStatus.TOO_MANY_REQUESTS,
    "unknown_outcome": HTTPStatus.GATEWAY_TIMEOUT,
    "compacted": HTTPStatus.GONE,
}
#: Codes of errors that mean: the request has changed nothing, and may succeed if it is sent again later.
RETRYABLE: Final = frozenset({"no_leader", "busy", "stale_session", "locked"})
#: Python 3.13 has renamed these statuses. A node's answers must not depend on its Python.
_TITLES: Final = {413: "Request Entity Too Large", 422: "Unprocessable Entity"}


def title_of(status: int) -> str:
    return _TITLES.get(status) or HTTPStatus(status).phrase


class BadRequest(PeercronError):
    """Part of a request is wrong or not allowed. `path` names the part: "query.limit", "header.If-Match" or "body"."""

    def __init__(self, path: str, message: str, *, code: str = "bad_request", status: int = 400) -> None:
        self.code = code
        self.status = status
        self.problems = (Problem(path, message),)
        super().__init__(f"{path}: {message}")


def unexpected(node: NodePort, error: Exception, method: str, path: str) -> PeercronError:
    """Return the error that answers an exception which no handler expected. Logs it, unless the disk is full."""
    if isinstance(error, OSError) and (full := disk_full(error, node.settings.data_dir)):
        return full
    log.error("handler crashed: %s %s", method, path, exc_info=error)
    return Refused("internal", advised(f"internal error; see the log of node {node.name}", SEE_LOG))


def status_of(error: PeercronError, usual: int | None = None) -> int:
    """Return the status of the response to an error. `usual` replaces that of its code."""
    return int(getattr(error, "status", 0) or usual or STATUS.get(error.code, HTTPStatus.INTERNAL_SERVER_ERROR))


def problem_of(error: PeercronError, status: int, detail: str, path: str) -> dict[str, Any]:
    """Return the body of the response to an error. Its `code` is for programs, and `detail` is for people."""
    problems = error.problems if isinstance(error, BadRequest | ConfigError) else ()
    body = {
        "type": f"urn:peercron:problem:{error.code}",
        "title": title_of(status),
        "status": int(status),
        "detail": str(detail),
        "instance": path,
        "code": error.code,
        "retryable": error.code in RETRYABLE,
        "errors": [{"path": problem.path, "message": str(problem.message)} for problem in problems],
        "steps": step_views(advised(detail, error)),
    }
    # Other reasons can have arguments that `detail` hides from the caller, such as the usage of a shared limit.
    if isinstance(error, Refused) and error.code == "invalid" and (parts := parts_of(error.reason)):
        body["reason"] = [words(part) for part in parts]
    # After this unknown outcome, unlike after a timeout, no retry can tell more.
    if isinstance(error, Compacted) or (isinstance(error, Refused) and error.code == "unknown_outcome"):
        body["index"] = error.index
    return body
