"""The public modules of release 0.2.0 still have the same paths."""

from __future__ import annotations

from importlib import import_module

import pytest

#: Module -> one of the names that programs import from it.
PUBLIC = {
    "peercron.client": "Client",
    "peercron.client.shared_state": "Entry",
    "peercron.client.sync": "SyncClient",
    "peercron.errors": "PeercronError",
    "peercron.examples.file": "replace",
    "peercron.examples.postgresql": "SCHEMA",
    "peercron.examples.service": "Fences",
    "peercron.testing": "LocalCluster",
}


@pytest.mark.parametrize("module", PUBLIC)
def test_public_modules_keep_their_paths(module: str) -> None:
    assert hasattr(import_module(module), PUBLIC[module])
