"""The preview of a rewind changes nothing, and says what the rewind then does."""

from dataclasses import replace

from tests.core.builders import HOUR, fired, put


async def test_the_preview_is_refused_like_the_rewind_while_a_member_is_too_old(site):
    state = site.node.state
    state.level, (member,) = 5, state.members.values()
    state.members[member.info.id] = replace(member, info=replace(member.info, level=5, version="0.5.0"))
    assert (await site.get("/v1/cluster/rewind")).json["ahead_ms"] == 0
    site.node.time_ahead_ms = HOUR
    detail = f"a rewind needs all members to run peercron 0.6.0 or newer; {member.info.name} runs 0.5.0"
    for answer in await site.get("/v1/cluster/rewind"), await site.ask("POST", "/v1/cluster:rewind"):
        assert (answer.status, answer.json.get("detail")) == (409, detail)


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
