"""The code of earlier releases, for the processes that these tests start."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache
from pathlib import Path

import pytest

from tests.upgrade.release_process import ReleaseProcess, started
from tests.upgrade.releases import Release


@pytest.fixture(scope="session")
def shared_folder(tmp_path_factory: pytest.TempPathFactory, worker_id: str) -> Path:
    """Return a folder that all workers of this run of pytest share."""
    own = tmp_path_factory.getbasetemp()
    return own if worker_id == "master" else own.parent


@pytest.fixture(scope="session")
def environment_of(shared_folder: Path) -> Callable[[Release], dict[str, str]]:
    """Return a function that gives the variables with which Python imports a release instead of this version."""
    return lambda release: release.unpack_into(shared_folder)


@pytest.fixture(scope="module")
def process_of(environment_of: Callable[[Release], dict[str, str]]) -> Iterator[Callable[[Release], ReleaseProcess]]:
    """Return a function that gives the process of a release. The tests of a file share it."""
    with ExitStack() as stack:
        yield cache(lambda release: stack.enter_context(started(release, environment_of(release))))
