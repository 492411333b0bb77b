"""Reads If-Match and If-None-Match. `apply` checks the condition, so that no other write comes between."""

from __future__ import annotations

from aiohttp import web

from peercron.core.preconditions import ANY_REVISION
from peercron.errors import Refused
from peercron.first_use import lazy_pattern
from peercron.http_api.responses.errors import BadRequest

_ETAG = lazy_pattern(r'(?:W/)?"(\d{1,18})"|(\d{1,18})')


def expected_revision(request: web.Request) -> int | None:
    """Return the revision that the write expects, or None if the write is unconditional.

    `If-None-Match: *` gives 0: nothing may exist yet. `If-Match: *` gives ANY_REVISION.

    Raises BadRequest if one of these headers has a value that is not supported. If the value were ignored, the write
    could overwrite another client's change.
    """
    none, text = (request.headers.get(name, "").strip() for name in ("If-None-Match", "If-Match"))
    found = _ETAG.fullmatch(text)
    if none not in ("", "*"):
        raise BadRequest("header.If-None-Match", f"{none!r:.80}: must be *, to write only if nothing is there yet")
    if found is None and text not in ("", "*"):
        raise BadRequest("header.If-Match", f'{text!r:.80}: must be the ETag of a GET, like "42"')
    revision = int(found[1] or found[2]) if found is not None else ANY_REVISION if text else None
    if none and revision:
        raise Refused("conflict", "If-Match and If-None-Match: * exclude each other; send only one of them")
    return 0 if none else revision


def revision_to_delete(request: web.Request) -> int | None:
    """Return the `if_revision` of a deletion. `If-Match: *` adds no condition, because the object must exist anyway."""
    revision = expected_revision(request)
    return None if revision == ANY_REVISION else revision


def refuse_revision(request: web.Request) -> None:
    """Raise Refused if the deletion of something without revisions has a condition other than `If-Match: *`."""
    if revision_to_delete(request) is not None:
        raise Refused("conflict", "nothing was deleted: this has no revision, so the only condition is If-Match: *")


def expected_existence(request: web.Request, kind: str) -> bool | None:
    """Return whether an object without revisions, such as a pool, must exist. None: the write is unconditional."""
    revision = expected_revision(request)
    if revision is not None and revision > 0:
        raise Refused("conflict", f"a {kind} has no revision: If-Match must be *")
    return None if revision is None else revision == ANY_REVISION
