"""The preview of a rewind changes nothing, and says what the rewind then does."""

from tests.core.builders import HOUR, fired, put


async def test_a_rewind_does_what_its_preview_shows(site, monkeypatch):
    state, now_ms, status = site.node.state, site.clock.wall_ms(), site.node.status
    monkeypatch.setattr(site.node, "status", lambda: status() | {"time_ahead_ms": state.now_ms - now_ms})
    put(state, now_ms=now_ms)
    fired(state, now_ms + 1_000, now_ms + 2_000, now_ms + HOUR)
    shown = (await site.get("/v1/cluster/rewind")).json
    ran = [dict.fromkeys(("first", "last"), shown["cluster_time"])]
    assert shown["jobs"] == [{"job": "default/job", "due_again": 2, "ran_count": 1, "ran": ran}]
    assert (shown["ahead_ms"], state.now_ms) == (HOUR, now_ms + HOUR)
    assert (await site.ask("POST", "/v1/cluster:rewind")).json == shown
    index, again = state.index, (await site.ask("POST", "/v1/cluster:rewind")).json
    assert (again["ahead_ms"], again["jobs"][0]["ran"], state.now_ms, state.index) == (0, ran, now_ms, index)
