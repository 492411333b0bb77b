"""`embedded_app` as a WSGI app. It makes a call while it is imported, and one for each request."""

from __future__ import annotations

import asyncio
import os

import peercron
from tests.system.embedded_app import arguments, note, report

node = peercron.start_in_thread(**arguments())
if os.environ.get("APP_CALLS_AT_IMPORT"):
    asyncio.run(note.enqueue("imported"))


def application(_environ, start_response):
    asyncio.run(note.enqueue("requested"))
    report(node)
    start_response("200 OK", [])
    return [str(os.getpid()).encode()]
