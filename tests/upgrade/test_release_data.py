"""This version opens the data directories of every release without losing anything.

`python -m tests.upgrade.write_fixture` writes the fixture of a release.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from peercron.core.command_result import Refused
from peercron.core.commands import Command, Proposal
from peercron.core.commands.external_triggers import EmitEvent
from peercron.core.commands.jobs import PauseJob, PutJob
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.shared_state import PutKey
from peercron.core.feature_level import LEVEL, SERVED_LEVEL
from peercron.core.model.jobs import Definition
from peercron.core.model.locks import Claim
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.reasons import first_code
from peercron.formats.wire.codec import pack_proposal
from peercron.formats.wire.snapshot import digest
from peercron.node.membership.late_founders import placeholder_proposals
from tests.style.project_tools import ROOT
from tests.upgrade.release_data import RELEASES, Fixture, Member, Reopened, summary_of


@pytest.fixture(params=RELEASES)
def fixture(request: pytest.FixtureRequest) -> Fixture:
    return Fixture(request.param)


@pytest.fixture
def summary(fixture: Fixture) -> dict[str, Any]:
    return fixture.summary()


@pytest.fixture
def cluster(fixture: Fixture) -> Iterator[Reopened]:
    with fixture.unpacked() as folders:
        yield Reopened(folders)


def test_the_state_is_complete(cluster: Reopened, summary: dict[str, Any]) -> None:
    cluster.run_until_applied()
    for state in cluster.states:
        assert (state.index, digest(state)) == (summary["index"], summary["digest"])
        assert {**summary, **summary_of(state)} == summary
    assert cluster.states[0].level == summary["level"] <= LEVEL


def test_the_fixture_has_a_snapshot_and_log_entries_after_it(cluster: Reopened) -> None:
    for member in cluster.members.values():
        base, last = member.journal_range
        assert base <= member.restored_index < last - 20
        assert member.machine.state.jobs


def test_the_details_of_refusals_are_part_of_the_state(cluster: Reopened) -> None:
    """Refusals are stored, because a retry gets the first answer again. All members must store the same texts."""
    cluster.run_until_applied()
    remembered = [verdict for answers in cluster.states[0].results.values() for verdict in answers.values()]
    assert len({verdict.detail for verdict in remembered if isinstance(verdict, Refused)}) >= 1


def propose(cluster: Reopened, command: Command, *, member: str = "", session: int = 0) -> None:
    """Let `member` propose a command in `session`. Defaults: the leader, and the current session of the member."""
    leader = cluster.leader
    assert isinstance(leader, Member)
    member = member or leader.id
    session = session or leader.machine.state.members[member].session
    seq = 10_000 + leader.machine.state.index
    leader.replica.propose([(1, pack_proposal(Proposal(member, session, seq, seq, command)))])
    cluster.run_until_applied()


def test_the_cluster_accepts_new_commands(cluster: Reopened) -> None:
    cluster.run_until_applied()
    propose(cluster, PutKey("default", "k", b"v"))
    assert [state.keys["default"]["k"].value for state in cluster.states] == [b"v"] * 3
    assert len({digest(state) for state in cluster.states}) == 1


def upgrade(cluster: Reopened, member_id: str) -> None:
    """Let the member open a session with this version's feature level."""
    member = cluster.states[0].members[member_id]
    session = member.session + 1
    propose(cluster, OpenSession(replace(member.info, level=LEVEL), session), member=member_id, session=session)


def test_two_members_reach_a_served_level_although_the_third_never_returns(
    fixture: Fixture, summary: dict[str, Any]
) -> None:
    with fixture.unpacked() as folders:
        whole = Reopened(folders)
        whole.run_until_applied()  # so that no entry is only in the log of the absent member
        cluster = Reopened(folders[:2])
        cluster.run_until_applied()
        assert {digest(state) for state in cluster.states} == {summary["digest"]}
        for member_id in cluster.members:
            upgrade(cluster, member_id)
        state = cluster.states[0]
        for member_id, member in list(state.members.items()):
            if member_id not in cluster.members and member.open:
                propose(cluster, ExpireSession(member_id, member.session))
        jobs, attempts = set(state.jobs), {key: dict(live) for key, live in state.live_attempts.items()}
        cluster.leader.replica.propose([(0, pack_proposal(each)) for each in placeholder_proposals(state)])
        cluster.run_until_applied()
        assert (state.level, set(state.jobs), state.live_attempts) == (SERVED_LEVEL, jobs, attempts)
        propose(cluster, PutItem("default", "upgraded", b"1"))
        assert [len(state.items["default/upgraded"]) for state in cluster.states] == [1, 1]
        assert len({digest(state) for state in cluster.states}) == 1


@pytest.mark.parametrize("fixture", ["0.1.0"], indirect=True)
def test_new_features_work_once_all_members_are_upgraded(cluster: Reopened, summary: dict[str, Any]) -> None:
    """The feature level rises when the last member is upgraded. Until then, commands of the new level are refused."""
    cluster.run_until_applied()
    new = (
        AcquireLock("default", "lock", Claim("somebody", 30_000, "r1")),
        PutItem("default", "mail", b"1"),
        PutJob(Definition("class", ManualTrigger(), ClassTask("acme.jobs:Report"))),
    )
    for member_id in list(cluster.states[0].members):
        for command in new:
            propose(cluster, command)
        for state in cluster.states:
            assert state.level == summary["level"]
            assert not state.locks
            assert not state.queues
            assert "default/class" not in state.job_uids
        upgrade(cluster, member_id)
    for command in new:
        propose(cluster, command)
    for state in cluster.states:
        assert state.level == LEVEL
        assert [grant.claim.owner for grant in state.lock_grants["default/lock"].values()] == ["somebody"]
        assert [item.payload for item in state.items["default/mail"].values()] == [b"1"]
        assert state.jobs[state.job_uids["default/class"]].definition.task == ClassTask("acme.jobs:Report")
    assert len({digest(state) for state in cluster.states}) == 1


@pytest.mark.parametrize("fixture", ["0.2.0"], indirect=True)
def test_reasons_become_codes_once_all_members_are_upgraded(cluster: Reopened) -> None:
    cluster.run_until_applied()
    paused = PauseJob("default/on"), EmitEvent("default", "restocked")
    for command in paused:
        propose(cluster, command)
    assert last_reason(cluster, "default/on") == "the job was paused; event default/restocked"
    for member_id in list(cluster.states[0].members):
        upgrade(cluster, member_id)
    propose(cluster, paused[1])
    state = cluster.states[0]
    assert first_code(state.runs[state.live_runs[state.job_uids["default/on"]][-1]].reason)
    assert len({digest(state) for state in cluster.states}) == 1


def last_reason(cluster: Reopened, job: str) -> str:
    """Return the reason in the newest ledger entry of a job. The reason must be equal on all members."""
    (found,) = {list(entries_of(state, state.job_uids[job]))[-1].reason for state in cluster.states}
    return found


@pytest.mark.processes
def test_the_next_version_passes_these_tests() -> None:
    """Run the other tests of this file with `next_version`, a simulated next version of peercron."""
    program = (
        "import sys, pytest, tests.upgrade.next_version;"
        " raise SystemExit(pytest.main(['-q', '-k', 'not next', *sys.argv[1:]]))"
    )
    command = [sys.executable, "-c", program, "-p", "no:cacheprovider", __file__]
    # The inner run has no cache plugin, so pytest would reject a `cache_dir` option in PYTEST_ADDOPTS.
    environment = {name: value for name, value in os.environ.items() if name != "PYTEST_ADDOPTS"}
    result = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout[-4_000:]
    assert f"{5 * len(RELEASES) + 2} passed" in result.stdout
