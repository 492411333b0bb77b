"""Routes of the dashboard: the page at / and its files. They work on every node, also without a leader."""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Iterable
from importlib import resources
from typing import Final

from aiohttp import web

from peercron.core.struct_rows import as_struct
from peercron.formats.api import dashboard as api
from peercron.formats.api.endpoint import NoQuery
from peercron.http_api.endpoints import serves_response
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.responses.response import cacheable_response, content_etag

#: The browser may load files from this node only, send requests to this node only, and run no inline script.
SECURITY_POLICY: Final = "; ".join(
    [
        "default-src 'self'",
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
        "object-src 'none'",
    ]
)


@as_struct
class DashboardFile:
    content_type: str
    body: bytes
    deflated: bytes
    etag: str


class DashboardFiles:
    """The files of the dashboard. They are small, so all are read at the first request and kept in memory.

    >>> files = DashboardFiles()                        # doctest: +SKIP
    >>> (await files.get("index.html")).content_type    # doctest: +SKIP
    'text/html'
    """

    def __init__(self) -> None:
        self._files: dict[str, DashboardFile] = {}

    async def get(self, name: str) -> DashboardFile | None:
        if not self._files:
            self._files = await asyncio.to_thread(_read_files)
        return self._files.get(name)


DASHBOARD_FILES: web.AppKey[DashboardFiles] = web.AppKey("dashboard_files", DashboardFiles)


def _read_files() -> dict[str, DashboardFile]:
    root = resources.files("peercron.dashboard")
    paths = {path.name: path for path in root.iterdir()}
    for entry in root.iterdir():
        if entry.is_dir():
            paths |= {f"{entry.name}/{path.name}": path for path in entry.iterdir()}
    files = {}
    for name, path in paths.items():
        content_type = api.CONTENT_TYPES.get(name.rpartition(".")[2])
        if content_type is None:
            continue
        body = path.read_bytes()
        if name == "index.html":
            body = _completed_page(body, paths["icons.svg"].read_bytes(), paths)
        files[name] = DashboardFile(content_type, body, zlib.compress(body, 9), content_etag(body))
    return files


def _completed_page(page: bytes, icons: bytes, names: Iterable[str]) -> bytes:
    """Insert the icons, which the style sheet reaches only within the page, and name the modules that all views share.

    Otherwise the browser would learn of each module only when the one that imports it has arrived.
    """
    shared = sorted(name for name in names if name.startswith(("lib/", "parts/")))
    links = "".join(f'<link rel="modulepreload" href="ui/{name}">' for name in shared)
    return page.replace(b"<!-- icons.svg -->", icons).replace(b"<!-- shared modules -->", links.encode())


@serves_response(api.PAGE)
async def page(request: web.Request, _: NoQuery) -> web.Response:
    """Open the dashboard. Needs no leader and no token: the page itself asks for an access token."""
    return await _send_file(request, "index.html")


@serves_response(api.FILE)
async def file(request: web.Request, _: NoQuery) -> web.Response:
    """Read a file of the dashboard: a script, a style sheet or an icon."""
    return await _send_file(request, request.match_info["file"])


@serves_response(api.MODULE)
async def module(request: web.Request, _: NoQuery) -> web.Response:
    """Read a script of the dashboard from one of its folders."""
    return await _send_file(request, f"{request.match_info['folder']}/{request.match_info['file']}")


async def _send_file(request: web.Request, name: str) -> web.Response:
    found = await request.app[DASHBOARD_FILES].get(name)
    if found is None:
        raise BadRequest("path", f"the dashboard has no file {name}", code="not_found", status=404)
    response = cacheable_response(request, found.body, found.etag, found.content_type)
    response.headers["Content-Security-Policy"] = SECURITY_POLICY
    response.headers["Referrer-Policy"] = "no-referrer"
    response.headers["Vary"] = "Accept-Encoding"
    if response.status == 200 and "deflate" in request.headers.get("Accept-Encoding", "").lower():
        response.body, response.headers["Content-Encoding"] = found.deflated, "deflate"
    elif response.status == 200:
        response.enable_compression()  # if the client accepts another encoding
    return response
