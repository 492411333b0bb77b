"""A node with a gap in its history copies the missing runs from another node."""

from __future__ import annotations

import pytest

from peercron.background import history_copier
from peercron.background.history_copier import ALWAYS_MS, HistoryCopier
from peercron.core.model.history_rows import Incident
from peercron.history.history_file import Gap
from peercron.history.queries import Window, gaps, incidents, newest_runs
from tests.history.rows import MINUTE, MONDAY, row
from tests.http.conftest import Site, StartSite

END = MONDAY + 100 * MINUTE


@pytest.fixture(autouse=True)
def _small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_copier, "ROWS_PER_COPY_MAX", 7)
    monkeypatch.setattr(history_copier, "PAUSE_S", 0)


def copier(site: Site) -> HistoryCopier:
    return HistoryCopier(site.node, site.clock, site.session, None)


async def gaps_of(site: Site) -> list[Gap]:
    return await site.node.history.ask(lambda connection: gaps(connection, 0, ALWAYS_MS))


async def slots(site: Site) -> set[int]:
    page = await site.node.history.ask(lambda connection: newest_runs(connection, Window(0, ALWAYS_MS), 1_000))
    return {each.slot_ms for each in page.rows}


async def test_a_gap_is_filled_in_pages(start_site: StartSite) -> None:
    joined, whole = await start_site("n1"), await start_site("n2")
    for site in (joined, whole):
        assert await gaps_of(site) == []
    rows = [row(MONDAY + n * MINUTE) for n in range(30)]
    whole.node.history.file.add([*rows, Incident(MONDAY, "member", "down", "n1")])
    joined.node.history.file.add_gap(0, END)
    assert await copier(joined).fill_gaps()
    assert await slots(joined) == {each.slot_ms for each in rows}
    assert await gaps_of(joined) == []
    assert await joined.node.history.ask(lambda connection: incidents(connection, 0, END, 10))


async def test_a_gap_that_no_node_can_fill_becomes_final(start_site: StartSite) -> None:
    joined, second, third = [await start_site(name) for name in ("n1", "n2", "n3")]
    for site in (joined, second, third):
        await gaps_of(site)
    second.node.history.file.add_gap(MONDAY, MONDAY + 20)
    third.node.history.file.add_gap(MONDAY + 10, MONDAY + 30)
    joined.node.history.file.add_gap(0, END)
    assert await copier(joined).fill_gaps()
    assert await gaps_of(joined) == [Gap(MONDAY + 10, MONDAY + 20, final=True)]
    assert await copier(joined).fill_gaps(), "a final gap needs no further copying"


async def test_a_node_that_does_not_answer_is_asked_again_later(start_site: StartSite) -> None:
    joined, other = await start_site("n1"), await start_site("n2")
    await gaps_of(other)
    await gaps_of(joined)
    joined.node.history.file.add_gap(0, END)
    other.node.history.is_behind = True
    assert not await copier(joined).fill_gaps()
    assert await gaps_of(joined) == [Gap(0, END)]
    other.node.history.is_behind = False
    assert await copier(joined).fill_gaps()
    assert await gaps_of(joined) == []


async def test_a_gap_becomes_final_if_the_cluster_has_only_one_node(start_site: StartSite) -> None:
    alone = await start_site("n1")
    await gaps_of(alone)
    alone.node.history.file.add_gap(0, END)
    assert await copier(alone).fill_gaps()
    assert await gaps_of(alone) == [Gap(0, END, final=True)]


async def test_nothing_is_copied_from_a_node_with_the_same_gap(start_site: StartSite) -> None:
    """All nodes have the same gap after an upgrade from a release without a history."""
    one, other = await start_site("n1"), await start_site("n2")
    for site in (one, other):
        await gaps_of(site)
        site.node.history.file.add_gap(0, END)
    other.node.history.file.add([row(MONDAY)])
    assert await copier(one).fill_gaps()
    assert await slots(one) == set()
    assert await gaps_of(one) == [Gap(0, END, final=True)]
