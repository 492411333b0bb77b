"""Turns errors into RFC 9457 responses (application/problem+json)."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Final

from aiohttp import web
from aiohttp.http import HttpProcessingError

from peercron.errors import ConfigError, PeercronError, Problem, Refused
from peercron.formats.json_encoding import encode_json
from peercron.http_api.auth.rights import own_namespace, rights_of
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.invalid_names import colon_problem
from peercron.http_api.requests.errors import RETRYABLE, problem_of, status_of, unexpected
from peercron.http_api.requests.errors import BadRequest as BadRequest  # routes import it from here
from peercron.http_api.requests.shared_limits import Usages, refusal_in_words
from peercron.node.coordination.disconnects import ClientDisconnected

log = logging.getLogger(__name__)

RETRY_AFTER_S: Final = "1"
#: HTTP status -> error code, for errors that aiohttp raises.
_CODES_OF_AIOHTTP: Final = {404: "not_found", 405: "method_not_allowed", 413: "too_large"}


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
    except Exception as error:  # noqa: BLE001 - every exception becomes a response
        if isinstance(error, UnicodeEncodeError) and (header := _undecodable_header(request)):
            return response_to(BadRequest(f"header.{header}", "must be UTF-8"), request)
        return response_to(unexpected(node_of(request), error, request.method, request.path), request)


def _undecodable_header(request: web.Request) -> str:
    """Return the name of a header that is not valid UTF-8, or "" if there is none."""
    # aiohttp decodes invalid bytes as surrogates.
    return next((name for name, text in request.headers.items() if not text.isascii() and _has_surrogate(text)), "")


def _has_surrogate(text: str) -> bool:
    return any("\ud800" <= character <= "\udfff" for character in text)


def response_to(error: PeercronError, request: web.Request) -> web.Response:
    """Return the response to an error that peercron raised on purpose."""
    is_unmet = error.code == "conflict" and bool({"If-Match", "If-None-Match"} & request.headers.keys())
    status = status_of(error, HTTPStatus.PRECONDITION_FAILED if is_unmet else None)
    message = message_for(request, error) if isinstance(error, Refused) else error.message
    detail = message + (_similar_job(request) if error.code == "not_found" else "")
    return problem_response(request, status, error, detail)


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
    response = problem_response(request, error.status, Refused(code, detail), detail)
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


def problem_response(request: web.Request, status: int, error: PeercronError, detail: str) -> web.Response:
    """Return a problem+json response."""
    is_passing = error.code in RETRYABLE or status == HTTPStatus.TOO_MANY_REQUESTS
    headers = {"Retry-After": RETRY_AFTER_S} if is_passing else {}
    headers |= {"WWW-Authenticate": "Bearer"} if status == HTTPStatus.UNAUTHORIZED else {}
    body = encode_json(problem_of(error, status, detail, request.path))
    return web.Response(status=status, body=body, content_type="application/problem+json", headers=headers)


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


# Words the refusal at a limit that all namespaces share, for the sender of an HTTP request.

USAGES: web.AppKey[Usages] = web.AppKey("usages", dict)


def message_for(request: web.Request, refused: Refused) -> str:
    return refusal_in_words(refused, node_of(request), rights_of(request), request.app[CLOCK], request.app[USAGES])
