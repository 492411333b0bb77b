"""Lists that are sorted by name are returned in pages."""

from __future__ import annotations

from urllib.parse import quote

import pytest

from tests.http_api.conftest import Site


@pytest.mark.parametrize(
    ("path", "field", "name"),
    [("/v1/state/ops/", "keys", "key"), ("/v1/queues", "queues", "name"), ("/v1/locks", "locks", "name")],
)
async def test_each_page_begins_after_the_last_name_of_the_one_before(
    site: Site, path: str, field: str, name: str
) -> None:
    names = ["a", "b", "c", "d", "e"]
    for each in names:
        await site.ask("PUT", f"/v1/state/ops/{each}", "x")
        await site.ask("PUT", f"/v1/queues/ops/{each}", {})
        await site.ask("POST", f"/v1/locks/ops/{each}:acquire", {"owner": "me"})
    pages, place = [], ""
    while len(pages) < len(names):
        page = (await site.get(f"{path}?limit=2{place}")).json
        pages.append([row[name] for row in page[field]])
        if "next" not in page:
            break
        place = f"&after={quote(page['next'], safe='')}"
    assert pages == [["a", "b"], ["c", "d"], ["e"]]
