"""A node with a gap in its history copies the missing runs from another node."""

from __future__ import annotations

import pytest

from peercron.core.model.history_rows import Incident
from peercron.daemon.background import history_copier
from peercron.daemon.background.history_copier import HistoryCopier
from peercron.daemon.background.history_pages import ALWAYS_MS, CopyPage
from peercron.daemon.overview.activity_report import report_since
from peercron.node.history.damage import Loss
from peercron.node.history.history_file import Gap
from peercron.node.history.queries import Window, gaps, incidents, newest_runs
from tests.daemon.http.conftest import Site, StartSite
from tests.node.history.rows import MINUTE, MONDAY, row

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


@pytest.mark.parametrize("flaw", ["cannot write", "lags"])
async def test_a_node_that_lacks_the_newest_runs_does_not_close_a_gap(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch, flaw: str
) -> None:
    joined, other = await start_site("n1"), await start_site("n2")
    await gaps_of(other)
    await gaps_of(joined)
    joined.node.history.file.add_gap(0, END)
    if flaw == "lags":
        monkeypatch.setattr(
            "peercron.daemon.http.routes.monitoring.history.CopyPage",
            lambda **given: CopyPage(**given | {"applied_ms": 1}),
        )
    else:
        other.node.history.problem = "database or disk is full"
    assert not await copier(joined).fill_gaps()
    assert await gaps_of(joined) == [Gap(0, END)]


async def test_runs_that_the_other_node_has_deleted_stay_a_gap(start_site: StartSite) -> None:
    joined, other = await start_site("n1"), await start_site("n2")
    await gaps_of(other)
    await gaps_of(joined)
    file = other.node.history.file
    file.add([row(MONDAY), row(MONDAY + 50 * MINUTE)])
    file.trim(MONDAY + 10 * MINUTE + file.retention.keep_ms)
    joined.node.history.file.add_gap(0, END)
    assert await copier(joined).fill_gaps()
    assert await gaps_of(joined) == [Gap(0, MONDAY + 10 * MINUTE - 1, final=True)]


async def test_a_node_that_loses_its_file_during_the_copy_does_not_close_the_gap(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    joined, other = await start_site("n1"), await start_site("n2")
    await gaps_of(other)
    await gaps_of(joined)
    other.node.history.file.add([row(MONDAY + n * MINUTE) for n in range(30)])
    joined.node.history.file.add_gap(0, END)
    add = joined.node.history.fill

    async def add_and_lose(*given) -> None:
        await add(*given)
        other.node.history.file.replace(Loss(END, "was deleted"), END)

    monkeypatch.setattr(joined.node.history, "fill", add_and_lose)
    assert not await copier(joined).fill_gaps()
    assert await gaps_of(joined) == [Gap(row(MONDAY + 6 * MINUTE).ended_ms, END)]


async def test_a_report_does_not_call_an_unknown_period_fine(start_site: StartSite) -> None:
    site = await start_site("n1")
    await gaps_of(site)
    site.node.history.file.add([], MONDAY)
    site.node.history.file.add_gap(0, END)
    report = await report_since(site.node, END, END + MINUTE)
    assert (report["wrong"], [each["what"] for each in report["troubles"]]) == (True, ["history"])
    assert not (await report_since(site.node, END + 1, END + MINUTE))["wrong"]
