"""The code of earlier releases, for the processes that these tests start."""

from __future__ import annotations

import zipfile
from collections.abc import Callable
from functools import cache

import pytest

from tests.upgrade.releases import Release


@pytest.fixture(scope="session")
def environment_of(tmp_path_factory: pytest.TempPathFactory) -> Callable[[Release], dict[str, str]]:
    """Return a function that gives the variables with which Python imports a release instead of this version.

    Each wheel is unpacked once, so that only the first process has to compile its modules.
    """

    @cache
    def environment(release: Release) -> dict[str, str]:
        folder = tmp_path_factory.mktemp(release.name)
        with zipfile.ZipFile(release.wheel) as wheel:
            wheel.extractall(folder)
        return {"PYTHONSAFEPATH": "1", "PYTHONPATH": str(folder), "PYTHONDONTWRITEBYTECODE": ""}

    return environment
