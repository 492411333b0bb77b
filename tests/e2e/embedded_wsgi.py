"""`embedded_app` as a WSGI app. It makes a call while it is imported, and one for each request."""

from __future__ import annotations

import os

import peercron
from tests.e2e.embedded_app import arguments, note, report

node = peercron.start_in_thread(**arguments())
if os.environ.get("APP_CALLS_AT_IMPORT"):
    note.enqueue_sync("imported")


def application(_environ, start_response):
    node.ready(60)
    note.enqueue_sync("requested")
    report(node)
    start_response("200 OK", [])
    return [str(os.getpid()).encode()]
