"""The id of a worker gives its name when the cluster has forgotten the worker."""

import secrets
from types import SimpleNamespace

import pytest

from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.worker.identity import IdentityFile
from tests.core.builders import cluster


@pytest.mark.parametrize("name", ["web-1", "Web-1.example.com", "x" * NAME_LENGTH_MAX])
def test_the_runs_of_an_ephemeral_worker_keep_its_name_after_it_has_left(name, tmp_path):
    empty = SimpleNamespace(path=tmp_path, read_note=lambda _: None)
    assert name_of(cluster("a"), IdentityFile(empty, name, secrets.token_hex).identity.id) == name
