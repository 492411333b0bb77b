"""peercron member: add, remove, transfer, drain, undrain, list."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from peercron.background.handover import Handover, OnlyHere
from peercron.cli import options
from peercron.cli.cluster import handover, members
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.model.members import Configuration, Role, Seat
from peercron.errors import Refused
from tests.cli.conftest import Shell
from tests.core.builders import done, finished, info, only_run, put, started


@pytest.fixture
def cluster(shell: Shell) -> Shell:
    """A cluster of n1 and the witness w, which has never started."""
    address = shell.node.state.members["id-n1"].info.address
    seats = (Seat("id-n1", "n1", address), Seat("beef", "w", "10.0.0.9:7400", Role.WITNESS))
    configure(shell.node.state, Configuration(seats))
    return shell


def test_add_prints_the_command_that_starts_the_node(cluster: Shell) -> None:
    lines = cluster.ok("member", "add", "10.0.0.4:7400", "--role", "witness", "--name", "n4").splitlines()
    assert lines[0] == "10.0.0.4:7400 is invited as witness. Start the node there:"
    assert lines[2].startswith("  peercron --join ")
    assert lines[2].endswith(" --self 10.0.0.4:7400 --name n4 --role witness")
    assert cluster.json("member", "add", "10.0.0.4:7400", "--name", "n4")["state"] == "invited"
    assert cluster.ok("member", "add", "10.0.0.4:7400", "-o", "name") == "10.0.0.4:7400\n"


def test_add_reports_an_existing_member(cluster: Shell) -> None:
    address = cluster.node.state.seats["id-n1"].address
    assert cluster.ok("member", "add", address) == f"{address} is already member n1: voter, leader\n"


def test_add_refuses_invalid_addresses_and_taken_names(cluster: Shell) -> None:
    assert cluster("member", "add", "no where").exit_code == 2
    assert cluster("member", "add", "a:1", "--name", "n1").exit_code == 6


def test_remove_accepts_members_and_invitations(cluster: Shell) -> None:
    output = cluster.ok("member", "remove", "w")
    assert output == "member w removed; to join again, it must start with --join and an empty --data-dir\n"
    assert "beef" not in cluster.node.state.seats
    assert cluster("member", "remove", "w").exit_code == 3
    cluster.ok("member", "add", "10.0.0.4")
    assert cluster.ok("member", "remove", "10.0.0.4:7400") == "the invitation of 10.0.0.4:7400 is withdrawn\n"


class Terminal:
    """Replaces `sys` in `cli.options`, so that standard input is a terminal."""

    class stdin:  # noqa: N801 - the name in `sys`
        @staticmethod
        def isatty() -> bool:
            return True


def test_remove_asks_for_confirmation_on_a_terminal(cluster: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(options, "sys", Terminal)
    refused = cluster("member", "remove", "w", stdin="n\n")
    assert (refused.exit_code, "remove w from the cluster?" in refused.stderr) == (130, True)
    assert "beef" in cluster.node.state.seats
    cluster.ok("member", "remove", "w", "--yes")


def test_a_member_that_the_majority_needs_is_not_removed(cluster: Shell) -> None:
    cluster.node.fails = Refused("not_ready", "without w there would be no majority")
    result = cluster("member", "remove", "w")
    assert (result.exit_code, "no majority" in result.stderr) == (1, True)


def test_transfer_names_the_new_leader(cluster: Shell) -> None:
    assert cluster.ok("member", "transfer", "n2") == "n1 is the leader\n"
    cluster.ok("member", "transfer")
    assert cluster.node.transferred == ["n2", None]
    assert json.loads(cluster.ok("member", "transfer", "-o", "json")) == {"leader": "n1"}


def test_drain_and_undrain_change_the_member(cluster: Shell) -> None:
    assert cluster.ok("member", "drain", "n1") == "n1 is drained and gets no new runs\n"
    assert "id-n1" in cluster.node.state.drained
    assert cluster.ok("member", "undrain", "n1") == "n1 gets new runs again\n"
    assert cluster("member", "drain", "n9").exit_code == 3


def test_the_state_column_shows_silence_and_drain() -> None:
    (state,) = [column.text for column in members.COLUMNS if column.title == "STATE"]
    assert state({"state": "unreachable", "silent_ms": 185_000}) == "unreachable for 3m 5s"
    assert state({"state": "follower", "silent_ms": None, "drained": True}) == "follower, drained"
    assert state({}) == "–"


def test_members_are_listed_with_their_datacentre(shell: Shell) -> None:
    assert shell.json("member", "list")[0]["dc"] == "east"
    assert shell.ok("member", "list", "-o", "name") == "n1\n"


def test_confirm_down_says_what_a_wrong_answer_costs(cluster: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(options, "sys", Terminal)
    declined = cluster("member", "confirm-down", "n1", stdin="n\n")
    assert (declined.exit_code, "its runs will be alive twice" in declined.stderr) == (130, True)


def test_confirm_down_is_refused_for_a_member_that_is_online_or_unknown(cluster: Shell) -> None:
    online = cluster("member", "confirm-down", "n1")
    assert (online.exit_code != 0, "n1" in online.stderr, online.stdout) == (True, True, "")
    assert cluster("member", "confirm-down", "n9").exit_code == 3


@pytest.mark.parametrize("undrained", [False, True])
def test_drain_waits_until_the_runs_have_ended(cluster: Shell, monkeypatch: pytest.MonkeyPatch, undrained) -> None:
    state = cluster.node.state
    put(state)
    done(state, RunJob("default/job"))
    steps = [started(only_run(state)), DrainMember("id-n1", False) if undrained else finished(only_run(state))]
    monkeypatch.setattr(members, "time", SimpleNamespace(sleep=lambda _: done(state, steps.pop(0))))
    result = cluster("member", "drain", "n1", "--wait")
    assert steps == []
    assert (result.exit_code == 0, "n1 has no active runs" in result.stdout) == (not undrained, not undrained)


def test_confirm_down_finds_a_removed_member_by_its_name(cluster: Shell) -> None:
    state = cluster.node.state
    others = tuple(state.seats.values())
    configure(state, Configuration((*others, Seat("id-gone", "gone", "gone:7400"))))
    done(state, OpenSession(info("gone"), 1))
    done(state, DrainMember("id-n1"))
    put(state)
    done(state, RunJob("default/job"))
    done(state, replace(started(only_run(state)), lost_after_ms=30_000))
    done(state, ExpireSession("id-gone", 1))
    configure(state, Configuration(others))
    assert ("id-gone" in state.seats, "id-gone" in state.members) == (False, True)
    assert cluster.ok("member", "confirm-down", "gone") == "gone is confirmed down: 1 attempt lost\n"
    assert cluster("member", "confirm-down", "gone").exit_code == 3


def test_confirm_down_finds_a_removed_member_whose_successor_has_no_session_yet(cluster: Shell) -> None:
    state = cluster.node.state
    put(state)
    done(state, RunJob("default/job"))
    done(state, replace(started(only_run(state)), lost_after_ms=60_000))
    done(state, ExpireSession("id-n1", state.members["id-n1"].session))
    configure(state, Configuration((Seat("new", "n1", "10.0.0.4:7400"),)))
    assert cluster.ok("member", "confirm-down", "n1") == "n1 is confirmed down: 1 attempt lost\n"


@pytest.fixture
def handovers(cluster: Shell, monkeypatch: pytest.MonkeyPatch) -> list[OnlyHere]:
    """What only n1 has at each question, with n2 beside it. The last answer stays."""
    answers: list[OnlyHere] = []

    async def left(_: Handover) -> OnlyHere:
        return answers.pop(0) if len(answers) > 1 else answers[0]

    state = cluster.node.state
    configure(state, Configuration((*state.seats.values(), Seat("id-n2", "n2", "10.0.0.2:7400"))))
    done(state, OpenSession(info("n2"), 1))
    monkeypatch.setattr(Handover, "left", left)
    monkeypatch.setattr(handover, "time", SimpleNamespace(sleep=lambda _: None))
    monkeypatch.setattr(handover, "STALLED_POLLS_MAX", 8)
    return answers


def test_drain_shows_the_handover_and_waits_for_its_end(cluster: Shell, handovers: list[OnlyHere]) -> None:
    handovers += [OnlyHere(2, runs, 1) for runs in range(20_000, -1, -1_000)] + [OnlyHere()]
    result = cluster("member", "drain", "n1", "--wait")
    assert "handing over: only n1 has 2 outputs, 14,000 runs of the history, 1 audit entry\n" in result.stderr
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (0, "n1 has nothing that other members lack")


def test_drain_does_not_wait_if_no_member_can_take_the_rest(cluster: Shell, handovers: list[OnlyHere]) -> None:
    done(cluster.node.state, DrainMember("id-n2", True))
    handovers += [OnlyHere(3), OnlyHere()]
    result = cluster("member", "drain", "n1", "--wait")
    assert (result.exit_code, "lack" in result.stdout) == (0, False)
    assert "only n1 has 3 outputs, and no other member" in result.stderr


def test_remove_waits_for_the_handover(cluster: Shell, handovers: list[OnlyHere]) -> None:
    handovers += [OnlyHere(2), OnlyHere(1), OnlyHere(1), OnlyHere()]
    answer = cluster.json("member", "remove", "n1")
    assert (answer["removed"], answer["handover"]["state"]) == ("n1", "done")


def test_remove_names_the_loss_when_the_handover_stalls(
    cluster: Shell, handovers: list[OnlyHere], monkeypatch: pytest.MonkeyPatch
) -> None:
    handovers.append(OnlyHere(runs=5))
    monkeypatch.setattr(options, "sys", Terminal)
    refused = cluster("member", "remove", "n1", stdin="y\nn\n")
    assert refused.exit_code == 130
    assert "only n1 has 5 runs of the history; the cluster would lose these" in refused.stderr
    assert ("id-n1" in cluster.node.state.seats, "id-n1" in cluster.node.state.drained) == (True, False)
    removed = cluster("member", "remove", "n1", "--yes")
    assert (removed.exit_code, "warning: only n1 has 5 runs" in removed.stderr) == (0, True)


@pytest.mark.usefixtures("handovers")
def test_remove_says_that_an_offline_member_hands_nothing_over(cluster: Shell) -> None:
    done(cluster.node.state, ExpireSession("id-n2", 1))
    removed = cluster("member", "remove", "n2", "--yes")
    assert (removed.exit_code, "n2 is offline, so it cannot hand over" in removed.stderr) == (0, True)


def test_a_witness_hands_over_its_history_too(cluster: Shell, handovers: list[OnlyHere]) -> None:
    rows = cluster.node.state.members
    rows["id-n1"] = replace(rows["id-n1"], info=replace(rows["id-n1"].info, role=Role.WITNESS))
    handovers.append(OnlyHere(audit_entries=5))
    assert "warning: only n1 has 5 audit entries" in cluster("member", "drain", "n1", "--wait").stderr
    assert "warning: only n1 has 5 audit entries" in cluster("member", "remove", "n1", "--yes").stderr


@pytest.mark.parametrize("obstacle", ["stalled", "blocked", "offline"])
def test_a_script_needs_yes_to_remove_a_member_with_the_only_copy(
    cluster: Shell, handovers: list[OnlyHere], obstacle: str
) -> None:
    state, name = cluster.node.state, "n2" if obstacle == "offline" else "n1"
    handovers.append(OnlyHere(3))
    if obstacle != "stalled":
        done(state, DrainMember("id-n2", True) if obstacle == "blocked" else ExpireSession("id-n2", 1))
    refused = cluster("member", "remove", name)
    assert (refused.exit_code, f"id-{name}" in state.seats, f"id-{name}" in state.drained) == (2, True, False)
    assert f"{name} is not removed: " in refused.stderr
    assert "--yes" in refused.stderr


def test_drain_says_at_once_that_members_with_tokens_need_a_secret(
    cluster: Shell, handovers: list[OnlyHere], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PEERCRON_TOKEN", cluster.json("token", "create", "ops", "--scope", "admin")["token"])
    cluster.node.settings = replace(cluster.node.settings, secret=None)
    handovers += [OnlyHere(runs=1), OnlyHere()]
    result = cluster("member", "drain", "n1", "--wait")
    assert (result.exit_code, "--secret-file" in result.stderr, "lack" in result.stdout) == (0, True, False)


def test_drain_says_once_that_it_waits_for_an_offline_member(cluster: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    state = cluster.node.state
    put(state)
    done(state, RunJob("default/job"))
    done(state, replace(started(only_run(state)), lost_after_ms=60_000))
    done(state, ExpireSession("id-n1", state.members["id-n1"].session))
    steps = [DrainMember("id-n1", is_drained) for is_drained in (True, True, False)]
    monkeypatch.setattr(members, "time", SimpleNamespace(sleep=lambda _: done(state, steps.pop(0))))
    said = cluster("member", "drain", "n1", "--wait").stderr
    assert (said.count("n1 is offline"), "peercron member confirm-down n1" in said, steps) == (1, True, [])
