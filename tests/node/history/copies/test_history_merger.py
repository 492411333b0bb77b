"""Each node gets the rows that a returning member has brought from another cluster."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.members import Seat
from peercron.errors import Refused
from peercron.node.history import audit_table
from peercron.node.history.audit_queries import find_holes
from peercron.node.history.audit_table import AuditBatch, AuditGap
from peercron.node.history.copies import history_merger
from peercron.node.history.copies.history_copier import READ_LOOKS
from peercron.node.history.forks import Author, Fork
from peercron.node.history.history_file import Gap, note_old_author
from peercron.node.history.history_queries import unknown_periods
from peercron.node.history.queries import Window, count_rows, newest_runs
from tests.http_api.conftest import Site, StartSite
from tests.node.history.copies.test_history_copier import END, alone, copier, drain, entries, gaps_of, slots, with_files
from tests.node.history.rows import MINUTE, MONDAY, entry, row


async def recovered(start_site: StartSite, count: int, *, has_forks: bool = True) -> list[Site]:
    """Return a survivor, and members that have returned."""
    sites = await with_files(start_site, count)
    state = sites[0].node.state
    state.seats = {id_: Seat(id_, each.info.name, each.info.address) for id_, each in state.members.items()}
    state.generation = 2
    for site in sites[1:] if has_forks else ():
        site.node.history.file.note_fork(Fork(site.node.name, MONDAY, END, 1, 50))
    return sites


async def test_a_member_with_fewer_rows_does_not_end_the_merge(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history_merger, "ROWS_PER_COPY_MAX", 3)
    monkeypatch.setattr(audit_table, "AUDIT_PAGE_MAX", 3)
    survivor, short, whole = await recovered(start_site, 3)
    for site, count in ((short, 2), (whole, 10)):
        site.node.history.file.add([each for n in range(count) for each in (row(MONDAY + n * MINUTE), entry(n + 1))])
    whole.node.history.is_behind = True
    await (copying := copier(survivor)).look()
    assert (len(await slots(survivor)), await entries(survivor)) == (2, [1, 2])
    whole.node.history.is_behind = False
    for _ in range(2):  # it skips one check after a failure
        await copying.look()
    assert (len(await slots(survivor)), await entries(survivor)) == (10, [*range(1, 11)])
    assert await gaps_of(survivor) == []


async def test_a_handover_waits_for_the_merge(start_site: StartSite) -> None:
    survivor, returned = await recovered(start_site, 2)
    returned.node.history.file.add([row(MONDAY), entry(1)])
    assert await alone(returned) == (1, 1)
    await copier(survivor).look()
    assert await alone(returned) == (0, 0)


async def test_a_handover_counts_a_fork_in_a_gap_that_the_others_share(start_site: StartSite) -> None:
    survivor, returned = await recovered(start_site, 2)
    for site, job in ((survivor, "new"), (returned, "old")):
        site.node.history.file.add([row(MONDAY, job)])
        site.node.history.file.add_gap(0, END)
    assert await alone(returned) == (1, 0)


async def test_a_member_cannot_hand_over_a_file_that_it_has_not_taken_over(start_site: StartSite) -> None:
    _, returned = await recovered(start_site, 2, has_forks=False)
    note_old_author(returned.node.history.file.path, Author("c-0", "gone"))
    with pytest.raises(Refused, match="has not taken over"):
        await alone(returned)


async def test_only_the_fork_is_copied_and_only_once(start_site: StartSite) -> None:
    survivor, returned = await recovered(start_site, 2)
    returned.node.history.file.add([row(MONDAY), row(END), entry(50), entry(51)])
    await copier(survivor).look()
    returned.node.history.file.add([row(MONDAY + MINUTE), entry(49)])
    await copier(survivor).look()
    assert (await slots(survivor), await entries(survivor)) == ({MONDAY}, [50])


async def test_a_cluster_that_was_never_recovered_takes_the_fork_of_a_drained_member(start_site: StartSite) -> None:
    other, returned = await recovered(start_site, 2)
    other.node.state.generation = 1
    returned.node.history.file.add([row(MONDAY)])
    await drain(returned)
    await copier(other).look()
    assert (await slots(other), await alone(returned)) == ({MONDAY}, (0, 0))


async def test_a_slot_that_has_run_in_the_lost_time_is_not_shown_as_missed(start_site: StartSite) -> None:
    survivor, returned = await recovered(start_site, 2)
    missed = row(MONDAY, outcome="missed", reason="late", attempts=0, started_ms=None, ended_ms=END + 1)
    survivor.node.history.file.add([missed])
    returned.node.history.file.add([ran := row(MONDAY, token=7), missed])
    await copier(survivor).look()
    for site in (survivor, returned):
        assert (await site.node.history.ask(lambda found: newest_runs(found, Window(0, 2 * END), 9))).rows == [ran]


@pytest.mark.parametrize("first", ["succeeded", "timed_out"])
@pytest.mark.parametrize("second", ["succeeded", "failed"])
async def test_all_members_keep_the_success_of_a_slot_or_else_its_later_run(start_site: StartSite, first, second):
    survivor, returned = await recovered(start_site, 2)
    token = (1 << GENERATION_SHIFT) + 3
    again = row(MONDAY, outcome=second, started_ms=END + 1, ended_ms=END + 2, token=token)
    old = row(MONDAY, outcome=first, token=7)
    kept = old if (first, second) == ("succeeded", "failed") else again
    survivor.node.history.file.add([again])
    returned.node.history.file.add([old])
    await copier(survivor).look()
    returned.node.history.file.add([again])
    for site in (survivor, returned):
        assert (await site.node.history.ask(lambda found: newest_runs(found, Window(0, 2 * END), 9))).rows == [kept]


@pytest.mark.parametrize("is_drained_first", [False, True])
async def test_rows_of_a_member_that_has_left_reach_a_node_that_never_met_it(
    start_site: StartSite, is_drained_first: bool
) -> None:
    absent, holder = await recovered(start_site, 2, has_forks=False)
    state, copying = absent.node.state, copier(absent)
    drain = {id_: 1 for id_, seat in state.seats.items() if seat.name == holder.node.name}
    state.drained = drain if is_drained_first else {}
    await copying.look()
    holder.node.history.file.add([row(MONDAY), entry(1)])
    holder.node.history.file.note_fork(Fork("gone", MONDAY, END, 1, 50))
    state.drained = drain
    assert await alone(holder) == (1, 1)
    for _ in range(2 * READ_LOOKS):
        await copying.look()
    assert (await slots(absent), await entries(absent)) == ({MONDAY}, [1])
    assert await alone(holder) == (0, 0)


@pytest.mark.parametrize("has_run_again", [False, True])
@pytest.mark.parametrize("outcome", ["lost", "cancelled"])
async def test_an_end_that_a_member_has_seen_replaces_the_loss_of_that_run(
    start_site: StartSite, has_run_again, outcome
) -> None:
    survivor, returned = await recovered(start_site, 2)
    seen = row(MONDAY, token=7, outcome="failed")
    lost = row(MONDAY, outcome=outcome, ended_ms=END + 2, token=7 + (has_run_again << GENERATION_SHIFT))
    survivor.node.history.file.add([lost])
    returned.node.history.file.add([seen, lost])
    survivor.node.history.file.add([seen])
    for site in (survivor, returned):
        page = await site.node.history.ask(lambda found: newest_runs(found, Window(0, 2 * END), 9))
        assert page.rows == [lost if has_run_again else seen]


async def test_a_member_of_the_old_cluster_fills_no_gap_from_the_recovered_one(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, survivor = await recovered(start_site, 2, has_forks=False)
    monkeypatch.setattr(survivor.node, "state", replace(old.node.state, recoveries=1))
    survivor.node.history.file.add([row(MONDAY)])
    old.node.history.file.add_gap(0, END)
    old.node.history.file.add_audit(AuditBatch([], 10, 10, END))
    assert not await copier(old).fill_gaps()
    assert (await slots(old), await gaps_of(old)) == (set(), [Gap(0, END)])
    assert await old.node.history.ask(audit_table.audit_gaps) == [AuditGap(1, 10, END)]


async def test_all_members_name_what_a_fork_lacks_until_another_one_has_it(start_site: StartSite) -> None:
    survivor, returned = await recovered(start_site, 2, has_forks=False)
    survivor.node.history.file.add_audit(AuditBatch([], 0, 99))

    async def named() -> tuple[int, int]:
        await copier(survivor).look()
        holes, _ = await find_holes(survivor.node, 99, 0)
        history = survivor.node.history
        return len(await history.ask(lambda found: unknown_periods(found, history, 0, END))), len(holes)

    returned.node.history.file.note_fork(Fork("b", MONDAY, END, 1, 50, lacks_runs_ms=END - 5, lacks_entries_ms=END - 1))
    assert await named() == (1, 1)
    returned.node.history.file.note_fork(Fork("c", MONDAY, END - 3, 1, 40))
    assert await named() == (0, 1)
    returned.node.history.file.note_fork(Fork("d", MONDAY, END, 1, 50))
    assert await named() == (0, 0)


async def test_a_run_counts_once_if_two_members_bring_it_under_different_keys(start_site: StartSite) -> None:
    """The old cluster has renamed the job between their stops."""
    survivor, early, late = await recovered(start_site, 3)
    survivor.node.history.file.begin_generation(2)
    early.node.history.file.add([row(MONDAY, token=7)])
    late.node.history.file.add([row(MONDAY, token=7, job_key="default/renamed")])
    await copier(survivor).look()
    assert await survivor.node.history.ask(lambda found: count_rows(found, (0, END))) == 1


async def test_the_fork_of_a_later_generation_is_merged(start_site: StartSite) -> None:
    other, returned = await recovered(start_site, 2, has_forks=False)
    state, index, copiers = other.node.state, (1 << GENERATION_SHIFT) + 5, [copier(returned), copier(other)]
    state.generation = 1
    returned.node.history.file.add([row(MONDAY)])
    returned.node.history.file.note_fork(Fork("b", 0, END, 1, index))
    for each in copiers:
        await each.look()
    assert (state.generation, await slots(other)) == (3, {MONDAY})
