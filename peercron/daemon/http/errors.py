"""Turns errors into RFC 9457 responses (application/problem+json)."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from http import HTTPStatus
from types import MappingProxyType
from typing import Any, Final

from aiohttp import web
from aiohttp.http import HttpProcessingError

from peercron.core.service_steps import SEE_LOG, advised
from peercron.daemon.http.interfaces import node_of
from peercron.daemon.http.invalid_names import colon_problem
from peercron.daemon.http.rights import own_namespace
from peercron.daemon.http.shared_limits import message_for
from peercron.errors import Compacted, ConfigError, PeercronError, Problem, Refused
from peercron.formats.json_encoding import encode_json
from peercron.formats.service_steps import step_views
from peercron.node.disconnects import ClientDisconnected
from peercron.system.host.full_disk_errors import disk_full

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
RETRY_AFTER_S: Final = "1"
#: HTTP status -> error code, for errors that aiohttp raises.
_CODES_OF_AIOHTTP: Final = {404: "not_found", 405: "method_not_allowed", 413: "too_large"}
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


class NameTaken(Refused):
    """A conflict that does not mean that the request's If-Match has failed."""

    status = HTTPStatus.CONFLICT

    def __init__(self, detail: str) -> None:
        super().__init__("conflict", detail)


@web.middleware
async def handle_errors(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Answer errors with problem+json. An unexpected exception is logged, and answered with status 500."""
    try:
        return await handler(request)
    except ClientDisconnected as error:
        raise ConnectionResetError("the client has disconnected") from error
    except PeercronError as error:
        return response_to(error, request)
    except web.HTTPException as error:
        return _response_to_aiohttp(error, request)
    except web.RequestPayloadError as error:
        reason = str(error).replace("\n", "").replace("400, message:  ", "")
        return response_to(BadRequest("body", f"cannot be read: {reason}"), request)
    except ConnectionError:  # the client has disconnected, so nobody receives a response
        raise
    except Exception as error:
        if isinstance(error, UnicodeEncodeError) and (header := _undecodable_header(request)):
            return response_to(BadRequest(f"header.{header}", "must be UTF-8"), request)
        if isinstance(error, OSError) and (full := disk_full(error, node_of(request).settings.data_dir)):
            return response_to(full, request)
        log.exception("handler crashed: %s %s", request.method, request.path)
        detail = advised(f"internal error; see the log of node {node_of(request).name}", SEE_LOG)
        return problem_response(request, 500, "internal", detail)


def _undecodable_header(request: web.Request) -> str:
    """Return the name of a header that is not valid UTF-8, or "" if there is none."""
    # aiohttp decodes invalid bytes as surrogates.
    return next((name for name, text in request.headers.items() if not text.isascii() and _has_surrogate(text)), "")


def _has_surrogate(text: str) -> bool:
    return any("\ud800" <= character <= "\udfff" for character in text)


def response_to(error: PeercronError, request: web.Request) -> web.Response:
    """Return the response to an error that peercron raised on purpose."""
    code = error.code
    is_unmet = code == "conflict" and bool({"If-Match", "If-None-Match"} & request.headers.keys())
    usual = HTTPStatus.PRECONDITION_FAILED if is_unmet else STATUS.get(code, HTTPStatus.INTERNAL_SERVER_ERROR)
    status = int(getattr(error, "status", 0) or usual)
    problems = getattr(error, "problems", ()) if isinstance(error, BadRequest | ConfigError) else ()
    extra = {"index": error.index} if isinstance(error, Compacted) else {}
    if isinstance(error, Refused) and code == "unknown_outcome":  # unlike after a timeout, no retry can tell more
        extra = {"index": error.index}
    message = message_for(request, error) if isinstance(error, Refused) else error.message
    detail = message + (_similar_job(request) if code == "not_found" else "")
    return problem_response(request, status, code, advised(detail, error), problems=problems, extra=extra)


def _similar_job(request: web.Request) -> str:
    """Return a hint to append to the error message, or "" if no job has a name like the one in the URL.

    The URL may say `send_mail`, like the Python function, although the job is called `send-mail`.
    """
    name, jobs = request.match_info.get("name", ""), node_of(request).state.job_uids
    if not request.path.startswith("/v1/jobs/"):
        return ""
    key = name if "/" in name else f"{own_namespace(request)}/{name}"
    similar = key.replace("_", "-").lower()
    return f"; did you mean {similar}?" if key not in jobs and similar in jobs else ""


def _response_to_aiohttp(error: web.HTTPException, request: web.Request) -> web.Response:
    code = _CODES_OF_AIOHTTP.get(error.status, "http")
    detail = _routing_problem(error, request)
    # GET …/db:acquire is a wrong method, unless the client has encoded the colon as a part of the name.
    if isinstance(error, web.HTTPNotFound) or (detail and "%3A" in request.raw_path.upper()):
        if isinstance(problem := colon_problem(request.method, request.raw_path), Problem):
            return response_to(ConfigError([problem]), request)
        detail = problem or detail
    detail = detail or error.text or error.reason
    response = problem_response(request, error.status, code, detail)
    if "Allow" in error.headers:
        response.headers["Allow"] = error.headers["Allow"]
    return response


def _routing_problem(error: web.HTTPException, request: web.Request) -> str:
    """Return why no route matches the request, or "" if the error is not about routing."""
    path = f"{request.path:.200}"
    has_empty_name = any(part[:1] in ("", ":") for part in request.path.split("/")[1:]) and request.path != "/"
    hint = "; a name in the path is empty" if has_empty_name else ""
    match error:
        case web.HTTPMethodNotAllowed():
            allowed = " and ".join(sorted(error.allowed_methods)) or "no method"
            return f"{path} supports {allowed}, not {request.method}{hint}"
        case web.HTTPNotFound():
            return f"no route matches {path}{hint or '; /openapi.json lists all routes'}"
        case _:
            return ""


def problem_response(
    request: web.Request,
    status: int,
    code: str,
    detail: str,
    *,
    problems: Iterable[Problem] = (),
    extra: Mapping[str, Any] = MappingProxyType({}),
) -> web.Response:
    """Return a problem+json response.

    `code` is for programs, `detail` for people. `problems` lists parts of the request that are wrong, and `extra`
    has the fields that only this kind of error has.
    """
    body = {
        "type": f"urn:peercron:problem:{code}",
        "title": title_of(status),
        "status": int(status),
        "detail": str(detail),
        "instance": request.path,
        "code": code,
        "retryable": code in RETRYABLE,
        "errors": [{"path": problem.path, "message": str(problem.message)} for problem in problems],
        "steps": step_views(detail),
        **extra,
    }
    headers = {"Retry-After": RETRY_AFTER_S} if code in RETRYABLE else {}
    headers |= {"WWW-Authenticate": "Bearer"} if status == HTTPStatus.UNAUTHORIZED else {}
    return web.Response(status=status, body=encode_json(body), content_type="application/problem+json", headers=headers)


class _MalformedRequestFilter(logging.Filter):
    """Logs one debug line instead of aiohttp's traceback if a request is unreadable or its connection was lost."""

    def filter(self, record: logging.LogRecord) -> bool:
        error = record.exc_info[1] if record.exc_info else None
        if not isinstance(error, HttpProcessingError | web.RequestPayloadError | ConnectionError):
            return True
        if isinstance(error, HttpProcessingError) and error.code >= 500:
            return True
        log.debug("request_malformed", extra={"reason": type(error).__name__})
        return False


#: The logger that aiohttp's server writes to.
SERVER_LOG: Final = logging.getLogger(f"{__name__}.server")
SERVER_LOG.addFilter(_MalformedRequestFilter())
