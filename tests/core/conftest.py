"""Records the commands of these tests on request; see `recording`."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest

from tests.core.recording import VARIABLE, recorded

_FOLDER = os.environ.get(VARIABLE)


@pytest.fixture(autouse=True)
def _record(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Asks for `monkeypatch`, so that the limits which a test has lowered are still low when the recording ends."""
    with recorded(request.node.nodeid, Path(_FOLDER)) if _FOLDER else nullcontext():
        yield
