from __future__ import annotations

import pytest

from tests.node.workers.scripted_workers import SECRET, Voters
from tests.sim.nodes import host


@pytest.fixture
def start(monkeypatch):
    """Return a function that starts a simulated cluster with these settings. No node may raise an exception."""
    started, settings_class = [], host.SimSettings

    def start(members=3, *, tokens=True, **changes):
        own = {"secret": SECRET, "insecure": False, **changes}
        monkeypatch.setattr(host, "SimSettings", lambda **usual: settings_class(**usual | own))
        started.append(Voters(members, tokens=tokens))
        return started[-1]

    yield start
    assert [finding for voters in started for finding in voters.cluster.findings] == []


@pytest.fixture
def voters(start):
    return start()


@pytest.fixture
def single(start):
    return start(1)
