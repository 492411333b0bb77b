"""The dashboard: a page for people, and its files."""

from types import MappingProxyType
from typing import Final

from peercron.formats.api.endpoint import TEXT, Access, Content, Endpoint, NoQuery, NotJson

#: File extension -> content type. Other files are not served.
CONTENT_TYPES: Final = MappingProxyType(
    {
        "html": "text/html",
        "css": "text/css",
        "js": "text/javascript",
        "svg": "image/svg+xml",
    }
)

_KNOWN: Final = Content(headers=("ETag",))
PAGE: Final = Endpoint[NoQuery, NotJson](
    "openDashboard",
    "GET",
    "/",
    None,
    Access.OPEN,
    responses={200: Content(kinds={CONTENT_TYPES["html"]: TEXT}, headers=("ETag",)), 304: _KNOWN},
    headers=("Known-ETag",),
)
FILE: Final = Endpoint[NoQuery, NotJson](
    "openFile",
    "GET",
    "/ui/{file:[a-z_]+[.][a-z]+}",
    None,
    Access.OPEN,
    responses={200: Content(kinds=dict.fromkeys(CONTENT_TYPES.values(), TEXT), headers=("ETag",)), 304: _KNOWN},
    headers=("Known-ETag",),
)
MODULE: Final = Endpoint[NoQuery, NotJson](
    "openModule",
    "GET",
    "/ui/{folder:[a-z_]+}/{file:[a-z_]+[.]js}",
    None,
    Access.OPEN,
    responses={200: Content(kinds={CONTENT_TYPES["js"]: TEXT}, headers=("ETag",)), 304: _KNOWN},
    headers=("Known-ETag",),
)
