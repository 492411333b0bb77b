"""Very long responses are sent in chunks, with the same content as short ones."""

from __future__ import annotations

import pytest

from peercron.http_api import app
from tests.http_api.conftest import Site


@pytest.fixture
def all_are_long(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(app, "COMPRESSED_BYTES_MIN", 1)
    monkeypatch.setattr(app, "CHUNKED_BYTES_MIN", 1)
    monkeypatch.setattr(app, "CHUNK_BYTES", 7)


@pytest.mark.usefixtures("all_are_long")
@pytest.mark.parametrize("names", ["", "a", "ab"])
async def test_a_long_response_arrives_whole(site: Site, names: str) -> None:
    for name in names:
        await site.put_job(name)
    plain = await site.get("/v1/overview/jobs", headers={"Accept-Encoding": "identity"})
    packed = await site.get("/v1/overview/jobs", headers={"Accept-Encoding": "gzip"})
    assert [row["key"] for row in plain.json["jobs"]] == [f"default/{name}" for name in names]
    assert int(plain.headers["Content-Length"]) == len(plain.body)
    assert (packed.headers["Content-Encoding"], packed.body) == ("gzip", plain.body)
