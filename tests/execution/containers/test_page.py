"""The example of docs/containers.md runs on a real node with real podman."""

from __future__ import annotations

import contextlib

import pytest

from tests.e2e.page_examples import follow
from tests.execution.containers.conftest import IMAGE

pytestmark = pytest.mark.root


def test_the_example_gives_the_output_that_is_shown(podman, tmp_path, monkeypatch):
    podman.call("tag", IMAGE, "docker.io/library/busybox")  # so that nothing is pulled
    for name, value in podman.variables.items():
        monkeypatch.setenv(name, value)
    with contextlib.closing(follow("docs/containers.md", tmp_path)) as outcomes:
        for outcome in outcomes:
            assert outcome.is_as_shown, f"\n{outcome}"
