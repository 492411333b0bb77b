"""A node with a gap in its history copies the missing runs from another node."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from peercron.background.handover import has_taker
from peercron.core.commands.members import DrainMember
from peercron.core.model.history_rows import Incident
from peercron.core.model.tokens import KnownTokens
from peercron.core.row_copies import replace
from peercron.doctor.node.node import history_findings
from peercron.node.history import audit_table
from peercron.node.history.audit_queries import find_holes
from peercron.node.history.audit_table import AuditBatch, AuditGap
from peercron.node.history.copies import history_copier, history_pages
from peercron.node.history.copies.history_copier import HistoryCopier
from peercron.node.history.copies.history_handover import only_here
from peercron.node.history.copies.history_pages import ALWAYS_MS, CopyPage
from peercron.node.history.damage import Loss
from peercron.node.history.history_file import Gap
from peercron.node.history.history_queries import unknown_periods
from peercron.node.history.queries import Window, dropped_ms, gaps, incidents, newest_runs
from peercron.overview.activity.activity_report import report_since
from tests.http_api.conftest import Site, StartSite
from tests.node.history.rows import MINUTE, MONDAY, entry, row

END = MONDAY + 100 * MINUTE


@pytest.fixture(autouse=True)
def _small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_copier, "ROWS_PER_COPY_MAX", 7)
    monkeypatch.setattr(history_copier, "PAUSE_S", 0)
    monkeypatch.setattr(audit_table, "AUDIT_PAGE_MAX", 3)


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


async def test_an_idle_node_reads_its_file_again_only_after_a_change(start_site: StartSite, monkeypatch) -> None:
    alone = await start_site("n1")
    await gaps_of(alone)
    history, looker, reads = alone.node.history, copier(alone), []
    ask = history.ask
    monkeypatch.setattr(history, "ask", lambda question: reads.append(1) or ask(question))

    async def reads_in_some_looks() -> int:
        reads.clear()
        for _ in range(2 * history_copier.READ_LOOKS):
            await looker.look()
        return len(reads)

    await reads_in_some_looks()
    assert await reads_in_some_looks() == 0
    history.file.add([row(MONDAY)])
    assert await reads_in_some_looks() == 1
    history.file.path.unlink()
    assert await reads_in_some_looks() > 0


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
            "peercron.http_api.routes.monitoring.history.CopyPage",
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


async def with_files(start_site: StartSite, count: int) -> list[Site]:
    sites = [await start_site(f"n{n + 1}") for n in range(count)]
    for site in sites:
        await gaps_of(site)
    sites[0].node.state.index = 100
    return sites


async def entries(site: Site) -> list[int]:
    return await site.node.history.ask(lambda found: [index for (index,) in found.execute("SELECT idx FROM audit")])


async def audit_gaps_of(site: Site) -> list[AuditGap]:
    return await site.node.history.ask(audit_table.audit_gaps)


async def drain(site: Site) -> None:
    (id_,) = [id_ for id_, member in site.node.state.members.items() if member.info.name == site.node.name]
    await site.node.propose(DrainMember(id_, True), 1)


async def alone(site: Site) -> tuple[int, int]:
    return await only_here(site.node, site.clock, site.session, None)


async def test_the_audit_log_is_pieced_together_from_several_nodes(start_site: StartSite) -> None:
    joined, early, late = await with_files(start_site, 3)
    early.node.history.file.add_audit(AuditBatch([entry(n) for n in range(1, 11)], 0, 10))
    early.node.history.file.add_audit(AuditBatch([], 30, 30, END))
    late.node.history.file.add_audit(AuditBatch([entry(n) for n in range(16, 31)], 15, 30, END))
    joined.node.history.file.add_audit(AuditBatch([], 30, 30, END))
    assert await copier(joined).fill_gaps()
    assert await entries(joined) == [*range(1, 11), *range(16, 31)]
    assert await audit_gaps_of(joined) == [AuditGap(11, 15, END, final=True)]


async def test_a_node_without_the_table_fills_no_gap_until_it_is_upgraded(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    joined, old = await with_files(start_site, 2)
    old.node.history.file.add_audit(AuditBatch([entry(1)], 0, 30))
    joined.node.history.file.add_audit(AuditBatch([entry(31)], 30, 31, END))
    looker = copier(joined)

    async def look_for_a_while() -> None:
        for _ in range(2 * history_copier.READ_LOOKS):
            await looker.look()

    with monkeypatch.context() as old_release:
        old_release.setattr(history_pages, "COPY_AUDIT", SimpleNamespace(path="/v1/history/unknown"))
        await look_for_a_while()
        assert await audit_gaps_of(joined) == [AuditGap(1, 30, END, final=True)]
        assert await alone(joined) == (0, 1)
    await look_for_a_while()
    assert await entries(joined) == [31], "a final gap is not asked for all the time"
    members = joined.node.state.members
    members.update({id_: replace(member, session=member.session + 1) for id_, member in members.items()})
    await look_for_a_while()
    assert (await entries(joined), await audit_gaps_of(joined)) == ([1, 31], [])


async def test_a_gap_that_new_members_share_stays_open_while_its_holder_is_away(start_site: StartSite) -> None:
    one, two, holder = await with_files(start_site, 3)
    holder.node.history.file.add([row(MONDAY + n * MINUTE) for n in range(30)])
    holder.node.history.problem = "database or disk is full"
    for site in (one, two):
        site.node.history.file.add_gap(0, END)
    assert not await copier(one).fill_gaps()
    assert await gaps_of(one) == [Gap(0, END)]
    holder.node.history.problem = ""
    assert await copier(one).fill_gaps()
    holder.node.history.problem = "database or disk is full"
    assert await copier(two).fill_gaps()
    assert (len(await slots(two)), await gaps_of(two)) == (30, [])


async def test_a_copy_says_which_runs_the_other_node_had_deleted_for_a_limit(start_site: StartSite) -> None:
    joined, other = await with_files(start_site, 2)
    other.node.history.file.add([row(MONDAY), row(MONDAY + 50 * MINUTE)])
    other.node.history.file.trim(MONDAY + 60 * MINUTE, lambda _: 20 * MINUTE)
    joined.node.history.file.add_gap(0, END)
    assert await copier(joined).fill_gaps()
    assert await joined.node.history.ask(lambda found: dropped_ms(found, 0)) == MONDAY + 40 * MINUTE


async def test_what_only_a_leaving_member_has_counts_down_to_zero(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    leaving, new, drained = await with_files(start_site, 3)
    for site in (leaving, drained):
        site.node.history.file.add([row(MONDAY + n * MINUTE) for n in range(21)])
        site.node.history.file.add_gap(0, MONDAY - 1)
        site.node.history.file.add_audit(AuditBatch([entry(n) for n in range(1, 6)], 0, 30))
    new.node.history.file.add_gap(0, END)
    new.node.history.file.add_audit(AuditBatch([], 30, 30, END))
    assert await alone(leaving) == (0, 0)
    await drain(drained)
    counts, fill = [await alone(leaving)], new.node.history.fill

    async def fill_and_count(change) -> None:
        await fill(change)
        counts.append(await alone(leaving))

    monkeypatch.setattr(new.node.history, "fill", fill_and_count)
    assert await copier(new).fill_gaps()
    assert list(dict.fromkeys(counts)) == [(21, 5), (21, 3), (21, 0), (15, 0), (8, 0), (0, 0)]


async def test_rows_inside_a_gap_of_all_members_are_handed_over_too(start_site: StartSite) -> None:
    leaving, new = await with_files(start_site, 2)
    leaving.node.history.file.add([row(MONDAY + n * MINUTE) for n in range(20)])
    for site in (leaving, new):
        site.node.history.file.add_gap(0, END)
    assert await copier(new).fill_gaps()
    await drain(leaving)
    assert await alone(leaving) == (20, 0)
    assert await copier(new).fill_gaps(final_too=True)
    assert (await alone(leaving), await gaps_of(new)) == ((0, 0), [Gap(0, END, final=True)])


async def test_what_another_member_has_deleted_for_its_age_need_not_be_handed_over(start_site: StartSite) -> None:
    leaving, other = await with_files(start_site, 2)
    for site in (leaving, other):
        site.node.history.file.add([row(MONDAY)])
        site.node.history.file.add_audit(AuditBatch([entry(1)], 0, 30))
    other.node.history.file.trim(END + other.node.history.file.retention.keep_audit_ms)
    assert (await slots(other), await entries(other), await alone(leaving)) == (set(), [], (0, 0))


@pytest.mark.parametrize(("has_tokens", "secret"), [(True, None), (True, b"s" * 32), (False, None)])
async def test_a_gap_says_that_members_with_tokens_need_a_secret(start_site: StartSite, has_tokens, secret) -> None:
    site, _ = await with_files(start_site, 2)
    node, history = site.node, site.node.history
    node.settings, node.logged_tokens = replace(node.settings, secret=secret), KnownTokens({}, required=has_tokens)
    await copier(site).look()
    history.file.add_gap(0, END)
    history.file.add_audit(AuditBatch([], 30, 30, END))
    history.audit_gaps = await audit_gaps_of(site)
    (hole,), _ = await find_holes(node, 30, 0)
    (period,) = await history.ask(lambda found: unknown_periods(found, history, 0, END))
    advice = str(list(history_findings("n1", history, node.settings.data_dir, END)))
    for text in (hole.view["why"], period["why"], advice):
        assert ("--secret-file" in text) == (has_tokens and not secret)


async def test_a_removed_member_neither_holds_nor_takes_the_history(start_site: StartSite) -> None:
    """The row of a member's predecessor even has the same address, so that the member would ask itself."""
    leaving, removed = await with_files(start_site, 2)
    for site in (leaving, removed):
        site.node.history.file.add([row(MONDAY)])
    state = leaving.node.state
    state.removed |= {id_: state.index for id_, member in state.members.items() if member.info.name == "n2"}
    assert (await alone(leaving), has_taker(state, "n1")) == ((1, 0), False)
