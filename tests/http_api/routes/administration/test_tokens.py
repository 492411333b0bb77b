"""Routes of access tokens: create, list and revoke."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from peercron.core.model.tokens import Scope
from peercron.formats.api.credentials import digest_of, fresh_token, is_token, root_credential
from peercron.formats.wire import snapshot
from tests.http_api.conftest import NOW_MS, Answer, Site, StartSite


async def create(site: Site, name: str = "ops", by: str = "", **body: Any) -> Answer:
    headers = {"Authorization": f"Bearer {by}"} if by else {}
    return await site.ask("POST", "/v1/tokens", {"name": name, "scopes": ["admin"]} | body, headers=headers)


async def first(site: Site) -> str:
    """Create the first token of the cluster, with a request that is authorized by the same token."""
    token = fresh_token()
    assert (await create(site, by=token, digest=digest_of(token).hex())).status == 201
    return token


@pytest.mark.parametrize("shows", ["nothing", "another", "no digest"])
async def test_the_request_that_creates_the_first_token_must_be_authorized_by_it(site: Site, shows: str) -> None:
    token = fresh_token()
    body = {} if shows == "no digest" else {"digest": digest_of(token).hex()}
    by = {"nothing": "", "another": fresh_token(), "no digest": token}[shows]
    answer = await create(site, by=by, **body)
    assert (answer.status, answer.json["errors"][0]["path"]) == (422, "digest")
    assert "`peercron token create` does this for you" in answer.json["errors"][0]["message"]
    assert (await site.get("/v1/tokens")).json == {"tokens": []}


async def test_root_can_let_the_node_generate_the_first_token(start_site: StartSite, tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes(b"the secret of the cluster, long enough\n")
    site = await start_site(secret_file=str(tmp_path / "secret"))
    root = root_credential(site.node.credential_key, "peercron", NOW_MS)
    assert is_token((await create(site, by=root)).json["token"])


async def test_a_token_is_shown_once_and_gives_access(site: Site) -> None:
    answer = await create(site, "boss", await first(site))
    assert answer.status == 201
    token = answer.json["token"]
    assert is_token(token)
    by = {"headers": {"Authorization": f"Bearer {token}"}}
    listed = await site.get("/v1/tokens", **by)
    made = {key: value for key, value in answer.json.items() if key != "token"}
    assert listed.json == {"tokens": [made, made | {"name": "ops"}]}
    assert made == {
        "name": "boss",
        "scopes": ["admin"],
        "created_at": "2027-01-15T08:00:00.000Z",
        "expires_at": None,
        "expired": False,
    }
    assert token not in listed.text


async def test_the_cluster_stores_only_the_digest_of_a_token(site: Site) -> None:
    token = await first(site)
    kept = b"".join(snapshot.blocks(snapshot.freeze(site.node.state)))
    assert digest_of(token) in kept
    assert token.encode() not in kept
    assert token not in repr(site.node.state)


async def test_a_client_can_create_a_token_and_send_its_digest(site: Site) -> None:
    token = fresh_token()
    answer = await create(site, by=token, digest=digest_of(token).hex(), expires="90d")
    assert "token" not in answer.json
    assert answer.json["expires_at"] == "2027-04-15T08:00:00.000Z"
    assert (await site.get("/v1/tokens", headers={"Authorization": f"Bearer {token}"})).status == 200


async def test_tokens_and_scopes_are_listed_in_order(site: Site) -> None:
    by = await first(site)
    assert (await create(site, "ci", by, scopes=["jobs", "data", "jobs"])).json["scopes"] == ["data", "jobs"]
    site.clock.advance(1)
    listed = await site.get("/v1/tokens", headers={"Authorization": f"Bearer {by}"})
    assert [row["name"] for row in listed.json["tokens"]] == ["ci", "ops"]


@pytest.mark.parametrize(
    ("body", "path"),
    [
        ({"name": ""}, "name"),
        ({"name": 3}, "name"),
        ({"scopes": []}, "scopes"),
        ({"scopes": "admin"}, "scopes"),
        ({"scopes": ["root"]}, "scopes"),
        ({"scopes": [["admin"]]}, "scopes"),
        ({"expires": "soon"}, "expires"),
        ({"expires": 90}, "expires"),
        ({"expires": "0s"}, "expires"),
        ({"expires": "11000d"}, "expires"),
        ({"digest": "cafe"}, "digest"),
        ({"digest": "G" * 64}, "digest"),
        ({"token": "pcr_"}, "token"),
    ],
)
async def test_the_error_names_the_invalid_token_field(site: Site, body: dict[str, Any], path: str) -> None:
    answer = await create(site, **body)
    assert (answer.status, answer.json["errors"][0]["path"]) == (422, path)
    assert not site.node.state.tokens


async def test_the_first_token_needs_scope_admin(site: Site) -> None:
    token = fresh_token()
    answer = await create(site, by=token, digest=digest_of(token).hex(), scopes=["run"])
    assert (answer.status, answer.json["code"]) == (422, "invalid")
    assert "the first token must have the scope admin" in answer.json["detail"]


async def test_a_retry_cannot_return_a_token_again(site: Site) -> None:
    """The response with the token was lost, and the cluster stores only the digest of the token."""
    by = await first(site)
    headers = {"Authorization": f"Bearer {by}", "Idempotency-Key": "k"}
    body = {"name": "ci", "scopes": ["run"]}
    assert (await site.ask("POST", "/v1/tokens", body, headers=headers)).status == 201
    again = await site.ask("POST", "/v1/tokens", body, headers=headers)
    assert (again.status, again.json["code"]) == (409, "conflict")
    own = body | {"name": "own", "digest": digest_of(fresh_token()).hex()}
    once, again = [await site.ask("POST", "/v1/tokens", own, headers=headers | {"Idempotency-Key": "l"}) for _ in "12"]
    assert (once.status, once.json) == (again.status, again.json)


async def test_revoking_the_last_token_needs_a_confirmation(site: Site) -> None:
    token = await first(site)
    by = {"headers": {"Authorization": f"Bearer {token}"}}
    assert (await site.ask("DELETE", "/v1/tokens/nobody", **by)).status == 404
    refused = await site.ask("DELETE", "/v1/tokens/ops", **by)
    assert (refused.status, refused.json["code"]) == (409, "conflict")
    answer = await site.ask("DELETE", "/v1/tokens/ops?open=1", **by)
    assert (answer.status, answer.json) == (200, {"revoked": "ops", "open": True})
    assert (await site.get("/v1/tokens")).json == {"tokens": []}
    assert [scope.value for scope in Scope] == ["read", "data", "run", "jobs", "admin", "worker", "metrics"]
