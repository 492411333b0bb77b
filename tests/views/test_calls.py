"""A call as its caller sees it."""

from __future__ import annotations

from peercron.core.model.message_queues import Delivery, Item
from peercron.views.calls import call_view
from tests.core.builders import NOW, SECOND, cluster, fired, only_run, put


def test_a_client_that_names_itself_like_a_run_is_not_taken_for_it():
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    state.items["calls"] = {1: Item(1, 1, b"[1]", True, "", 0, "", NOW, 0, token=77)}
    state.deliveries[77] = Delivery("calls", (1,), f"run {only_run(state).id}", NOW)
    view = call_view(state, "calls", 1, NOW)
    assert (view["status"], view["run"], view["arguments"]) == ("running", None, None)
