"""Requests as reverse proxies pass them on. `tests/e2e/test_proxies.py` sends them through nginx."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.errors import ConfigError
from peercron.formats.api.credentials import digest_of, fresh_token
from peercron.system.config.settings import load
from tests.proxy_secret import FROM_PROXY, SECRET, basic, proxy_secret_in

SIGN_IN = {
    "trusted_proxies": "127.0.0.1",
    "proxy_user_header": "X-User",
    "proxy_groups_header": "X-Groups",
    "proxy_scopes": "ops=admin,dev=run+data,staff=read",
}
TOKEN = fresh_token()
BEARER = {"Authorization": f"Bearer {TOKEN}"}
KEY = {"Idempotency-Key": "k"}


async def with_token(site):
    body = {"name": "ops", "scopes": ["admin"], "digest": digest_of(TOKEN).hex()}
    assert (await site.ask("POST", "/v1/tokens", body, headers=BEARER)).status == 201
    return site


async def test_a_group_can_get_the_metrics_alone(start_site):
    site = await with_token(await start_site(**SIGN_IN | {"proxy_scopes": "scrapers=metrics"}))
    user = {"X-User": "prometheus", "X-Groups": "scrapers"} | FROM_PROXY
    assert [(await site.get(path, headers=user)).status for path in ("/metrics", "/v1/jobs")] == [200, 403]


async def status_of_write(site, headers):
    return (await site.ask("PUT", "/v1/state/default/k", b"1", headers=headers)).status


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Origin": "https://cron.example", "Sec-Fetch-Site": "same-origin"}, 200),
        ({"Origin": "https://cron.example", "Sec-Fetch-Site": "same-site"} | KEY, 403),
        ({"Origin": "https://cron.example"} | KEY, 403),
        ({"Origin": "http://10.0.0.5"} | KEY, 200),
        ({"Origin": "http://10.0.0.5"}, 403),
        ({"Origin": "null"} | KEY, 403),
        ({"Origin": "http://rebound.example"} | KEY | BEARER, 403),
        ({"Origin": "http://public.example"}, 200),
        ({"Origin": "http://public.example:81"}, 403),
        ({"Origin": "http://public.ex"}, 403),
        ({"Host": "public.example"}, 200),
        ({"Host": "rebound.example"}, 421),
    ],
)
async def test_without_tokens_only_the_own_page_writes_through_a_proxy(start_site, headers, status):
    assert await status_of_write(await start_site(dashboard_url="http://public.example/cron"), headers) == status


@pytest.mark.parametrize("headers", [{"Host": "cron.example"}, {"Origin": "http://cron.example"}])
async def test_with_a_token_any_name_will_do(site, headers):
    assert await status_of_write(await with_token(site), headers | BEARER) == 200
    assert await status_of_write(site, headers | {"Authorization": f"Bearer {fresh_token()}"}) == 401


@pytest.mark.parametrize(
    ("sent", "status"),
    [("/v1/jobs/ops%2Fruns", 200), ("/v1/jobs/ops%2Fother", 400), ("/v1/tokens", 400), ("v1/jobs/ops%2Fruns", 400)],
)
async def test_a_client_can_restore_the_encoding_of_its_path_and_nothing_else(site, sent, status):
    await site.put_job("ops%2Fruns")
    async with site.session.get(f"{site.url}/v1/jobs/ops/runs", headers={"Peercron-Path": sent}) as answer:
        assert (answer.status, (await answer.json()).get("key")) == (status, "ops/runs" if status == 200 else None)


@pytest.mark.parametrize(
    ("groups", "scopes"),
    [
        ("staff", ["metrics", "read"]),
        ("staff, dev", ["data", "metrics", "read", "run"]),
        ("ops", ["admin", "data", "jobs", "metrics", "read", "run"]),
    ],
)
async def test_a_user_has_the_scopes_of_their_groups(start_site, groups, scopes):
    site, user = await with_token(await start_site(**SIGN_IN)), {"X-User": "ada", "X-Groups": groups} | FROM_PROXY
    assert (await site.get("/v1/status", headers=user)).json["scopes"] == scopes
    assert await status_of_write(site, user) == (200 if "data" in scopes else 403)


async def test_a_user_without_a_scope_is_refused_also_while_there_are_no_tokens(start_site):
    answer = await (await start_site(**SIGN_IN)).get(
        "/v1/status", headers={"X-User": "ada", "X-Groups": "guests"} | FROM_PROXY
    )
    assert (answer.status, "user ada has none" in answer.json["detail"]) == (403, True)


async def test_the_headers_count_only_from_a_trusted_address(start_site):
    site = await with_token(await start_site(**SIGN_IN | {"trusted_proxies": "10.0.0.0/24"}))
    assert (
        await status_of_write(site, {"X-User": "ada", "X-Groups": "ops", "X-Forwarded-For": "10.0.0.5"} | FROM_PROXY)
        == 401
    )


@pytest.mark.parametrize(
    ("more", "status"),
    [
        ([("X-Groups", "staff")], 400),
        ([("X-User", "root")], 400),
        ([("Origin", "http://other.example")], 403),
        ([("Host", "rebound.example")], 421),
    ],
)
async def test_a_user_is_refused_if_the_request_is_in_doubt(start_site, more, status):
    site = await with_token(await start_site(**SIGN_IN))
    assert await status_of_write(site, [("X-User", "ada"), ("X-Groups", "ops"), *FROM_PROXY.items(), *more]) == status


async def test_the_operations_of_a_batch_have_the_user_of_the_batch(start_site):
    site = await with_token(await start_site(**SIGN_IN))
    body = {"operations": [{"method": "PUT", "path": "/v1/state/default/k", "body": "1"}]}
    answer = await site.ask("POST", "/v1/batch", body, headers={"X-User": "ada", "X-Groups": "dev"} | FROM_PROXY)
    assert [each["status"] for each in answer.json["responses"]] == [200]


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"proxy_user_header": None}, "requires --proxy-user-header"),
        ({"trusted_proxies": None}, "requires --trusted-proxies"),
        ({"proxy_groups_header": None}, "group ops requires --proxy-groups-header"),
        ({"trusted_proxies": "proxy.example"}, "must be IP addresses or networks"),
        ({"trusted_proxies": "0.0.0.0/0"}, "not all addresses"),
        ({"proxy_scopes": "ops=root"}, "must be one of read, "),
        ({"proxy_user_header": "X User"}, "must be the name of a header"),
        ({"peers": "127.0.0.1:7400,127.0.0.1:7401"}, "requires --secret-file"),
    ],
)
def test_incomplete_settings_are_refused(changes, message, secret_file):
    changes = {"proxy_secret_file": secret_file} | changes
    with pytest.raises(ConfigError, match=message):
        load({"peers": "127.0.0.1:7400", "self": "127.0.0.1:7400"} | SIGN_IN | changes, {})


@pytest.fixture
def secret_file(tmp_path):
    return proxy_secret_in(tmp_path)


async def test_with_a_secret_only_the_proxy_can_name_a_user(start_site, secret_file):
    site, user = await start_site(**SIGN_IN, proxy_secret_file=secret_file), {"X-User": "ada", "X-Groups": "ops"}
    wrong = ["", "Basic ü", "Basic a", basic("ada:"), basic(SECRET), basic(f"ada:x{SECRET}"), f"Bearer {TOKEN}"]
    for shown in wrong:
        answer = await site.get("/v1/jobs", headers=user | {"Authorization": shown})
        assert (answer.status, "--proxy-secret-file" in answer.text) == (403, True)
    for name in ("ada", "urn:ada"):
        assert await status_of_write(site, user | {"Authorization": basic(f"{name}:{SECRET}")}) == 200
    assert await status_of_write(await with_token(site), BEARER) == 200
    assert await status_of_write(site, {"Authorization": basic(f"ada:{SECRET}")}) == 401


async def test_the_doctor_does_not_show_the_secret_of_the_proxy(start_site):
    answer = await (await start_site(**SIGN_IN)).get("/v1/doctor")
    assert (answer.status, SECRET.encode().hex() in answer.text) == (200, False)


def test_the_secret_of_a_proxy_is_long_and_not_that_of_the_cluster(secret_file):
    given = {"peers": "127.0.0.1:7400", "proxy_secret_file": secret_file} | SIGN_IN
    with pytest.raises(ConfigError, match="has the secret of the cluster"):
        load(given | {"secret_file": secret_file}, {})
    Path(secret_file).write_text("short")
    with pytest.raises(ConfigError, match="at least 16 bytes"):
        load(given, {})


@pytest.mark.parametrize(("size", "status"), [(32 * 1024, 200), (32 * 1024 + 1, 400), (70_000, 400)])
async def test_a_user_may_have_32_kib_of_groups_and_learns_what_to_do_beyond(start_site, size, status):
    site, user = await start_site(**SIGN_IN), {"X-User": "ada", "X-Groups": ",ops".rjust(size, "x")} | FROM_PROXY
    async with site.session.get(f"{site.url}/v1/jobs", headers=user) as answer:
        assert (answer.status, "only the groups that peercron needs" in await answer.text()) == (status, status != 200)


async def test_the_secret_of_a_proxy_loses_its_byte_order_mark(start_site, tmp_path):
    (path := tmp_path / "windows").touch(0o600)
    path.write_bytes(f"{'p' * 32}\r\n".encode("utf-8-sig"))
    site = await start_site(**SIGN_IN, proxy_secret_file=str(path))
    assert site.node.settings.sign_in.secret == b"p" * 32
