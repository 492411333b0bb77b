"""A call as its caller sees it."""

from __future__ import annotations

from peercron.core.commands.message_queues import PutItem
from peercron.core.model.message_queues import Delivery, Item
from peercron.views.runs.calls import call_view
from tests.core.builders import NOW, SECOND, cluster, done, fired, only_run, put


def test_a_client_that_names_itself_like_a_run_is_not_taken_for_it():
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    state.items["calls"] = {1: Item(1, 1, b"[1]", True, "", 0, "", NOW, 0, token=77)}
    state.deliveries[77] = Delivery("calls", (1,), f"run {only_run(state).id}", NOW)
    view = call_view(state, "calls", 1, NOW)
    assert (view["status"], view["run"], view["arguments"]) == ("running", None, None)


def test_a_call_names_the_first_one_of_its_group_while_it_waits_for_it():
    state = cluster("a")
    ids = [done(state, PutItem("default", "q", b"1", group=group)).value for group in ("", "g", "g", "g")]
    views = [call_view(state, "default/q", id_, NOW) for id_ in ids]
    assert [view.get("group") for view in views] == [None, "g", "g", "g"]
    assert [view.get("behind") for view in views] == [None, None, ids[1], ids[1]]
