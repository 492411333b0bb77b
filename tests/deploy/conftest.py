"""Fixtures for the tests with hosts."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.deploy.service_hosts import DEBIANS, SYSTEMS, System, system_of


@pytest.fixture(scope="session")
def systems_folder(tmp_path_factory) -> Path:
    """Return the folder in which all tests share the fresh systems and their packages."""
    return tmp_path_factory.mktemp("systems")


@pytest.fixture(scope="module", params=SYSTEMS)
def system(request, systems_folder) -> System:
    """Run the test on this machine's systemd, and with --exhaustive on that of each release of Debian."""
    return system_of(request.param, systems_folder)


@pytest.fixture(params=DEBIANS)
def debian(request, systems_folder) -> System:
    """Run the test on a fresh system of each release of Debian. These have no Python."""
    return system_of(request.param, systems_folder)
