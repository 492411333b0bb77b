"""The last step of the migration from release 0.3.0. `tests/e2e/test_embedded_migration.py` has all steps."""

from __future__ import annotations

import errno
import os
from unittest.mock import AsyncMock, Mock

import pytest

from peercron.embedded.host_node.migration import Migration

FILES = {"b/output/1-a.log": b"of b", "c/output/2-a.log": b"of c", "c/output-copies/3-a.log.gz": b"of a lost node"}


@pytest.mark.parametrize("has_links", [True, False])
async def test_the_node_gets_the_outputs_of_the_retired_voters_with_their_age(tmp_path, monkeypatch, has_links):
    for name, content in (FILES | {"a/output/4-a.log": b"own", "b/output/4-a.log": b"other"}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
        os.utime(tmp_path / name, (1_000, 1_000))
    if not has_links:
        monkeypatch.setattr(os, "link", Mock(side_effect=OSError(errno.EPERM, "no hard links")))
    node = Mock(settings=Mock(data_dir=tmp_path / "a"))
    assert await Migration(node, AsyncMock(), Mock())._retire([tmp_path / "b", tmp_path / "c"]) == ""
    found = {str(path.relative_to(tmp_path / "a")): path for path in tmp_path.glob("a/*/*")}
    expected = {name[2:]: content for name, content in FILES.items()} | {"output/4-a.log": b"own"}
    assert {name: path.read_bytes() for name, path in found.items()} == expected
    assert {path.stat().st_mtime for path in found.values()} == {1_000}
    assert (tmp_path / "b.retired/output/1-a.log").exists()
