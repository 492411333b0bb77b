"""Tests of the client use the same fake nodes as the tests of HTTP."""

from __future__ import annotations

from tests.daemon.http.conftest import site, start_site

__all__ = ["site", "start_site"]
