"""A founder that has not joined is neither a member nor a lost node."""

from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.queries.nodes.late_founders import PLACEHOLDER_VERSION, joined_member, joined_members, real_problems
from tests.core.builders import cluster, done, info


def test_only_a_member_that_has_joined_can_be_lost():
    state = cluster("a", "b")
    done(state, OpenSession(info("c", version=PLACEHOLDER_VERSION), 1))
    for member_id in ("id-b", "id-c"):
        done(state, ExpireSession(member_id, 1))
    assert (list(joined_members(state)), joined_member(state, "id-c")) == (["id-a", "id-b"], None)
    assert [each.subject for each in state.problems.values()] == ["b", "c"]
    assert [each.subject for each in real_problems(state)] == ["b"]
    done(state, OpenSession(info("c"), 2))
    assert joined_member(state, "id-c").open
    assert real_problems(state) == list(state.problems.values())
