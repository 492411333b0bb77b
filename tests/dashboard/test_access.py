"""Stored secrets, the rights of namespaces, signing out, and a reader without rights."""

import base64
import json
import re
import secrets
from contextlib import asynccontextmanager

import pytest

from peercron.formats.api.credentials import digest_of, fresh_token
from tests.dashboard.browser import browser, other_tab
from tests.dashboard.inspection import barriers, inspect
from tests.dashboard.recorder import recorder
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, confirm, go, load_all_views
from tests.dashboard.test_teams import changes_offered, visit
from tests.e2e.processes import cluster_in, entries
from tests.polling import until
from tests.proxy_secret import FROM_PROXY, proxy_secret_in

pytestmark = IN_A_BROWSER

TYPED = "-----BEGIN KEY-----\ntyped4Hunter2ü\n-----END KEY-----"
#: All that a script of the page, or the next person at this browser, can find.
TRACES = """(async () => JSON.stringify([
  document.documentElement.outerHTML, [...document.querySelectorAll("input, textarea")].map((field) => field.value),
  { ...localStorage }, { ...sessionStorage }, document.cookie, history.state,
  navigation.entries().map(({ url }) => url), await indexedDB.databases(), await caches.keys(),
]))()"""


class Site:
    """One node with a secret, which trusts a proxy on loopback, and its administrator."""

    def __init__(self, node):
        self.node, self.url = node, f"http://{node.host}:{node.http_port}"
        self.admin = fresh_token()
        self.request("POST", "/v1/tokens", {"name": "boss", "scopes": ["admin"], "digest": digest_of(self.admin).hex()})

    def request(self, method, path, body=None, token=""):
        headers = {"Authorization": f"Bearer {token or self.admin}"}
        status, answer = self.node.request(method, path, body, headers=headers)
        assert 200 <= status < 300, answer
        return answer

    def token(self, name, *scopes, **more):
        return self.request("POST", "/v1/tokens", {"name": name, "scopes": scopes, **more})["token"]

    def secrets(self):
        return [f"{row['namespace']}/{row['name']}" for row in self.request("GET", "/v1/secrets")["secrets"]]


@pytest.fixture
def site(tmp_path):
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_text(secrets.token_hex(32))
    proxy = ("--trusted-proxies", "127.0.0.1", "--proxy-user-header", "X-User", "--proxy-groups-header", "X-Groups")
    proxy += ("--proxy-secret-file", proxy_secret_in(tmp_path))
    with cluster_in(tmp_path, size=1, flags=("--secret-file", str(tmp_path / "secret"), *proxy)) as cluster:
        yield Site(cluster.nodes[0])


async def enter(page, token):
    await page.fill(f"{DIALOG} input", token)
    await page.press("Enter")
    await page.wait("document.querySelector('dialog') === null")


@asynccontextmanager
async def page_at(url, token=""):
    """Yield a page at which the token was typed. Without one, a proxy names Ada of the group shop-devs."""
    async with browser() as page:
        await page.resize(1280, 800)
        if not token:
            await page.tell(
                "Network.setExtraHTTPHeaders", headers={"X-User": "ada", "X-Groups": "shop-devs"} | FROM_PROXY
            )
        await page.open(url)
        if token:
            await enter(page, token)
        yield page
        assert page.wrong == []


async def rows_of(page):
    rows = "[...document.querySelectorAll('#view tbody tr')]"
    return await page.wait(f"{rows}.length && {rows}.map((row) => [...row.cells].map((cell) => cell.innerText))")


async def type_secret(page, name, value):
    await page.click("#view button", "New secret")
    await page.fill(f"{DIALOG} [name=name]", name)
    await page.fill(f"{DIALOG} [name=value]", value)


async def test_a_secret_is_set_and_used_and_its_value_never_reaches_the_browser(site, tmp_path):
    site.request("PUT", "/v1/secrets/default/dsn", {"value": "stored4Hunter2"})
    env = {"DSN": {"secret": "dsn"}, "KEY": {"secret": "key"}}
    job = {"shell": f'printf %s "$KEY" > {tmp_path}/got; echo "error: $DSN $KEY refused"; exit 1', "env": env}
    async with recorder(site.url) as seen, page_at(f"{seen.url}/#/secrets", site.admin) as page:
        await page.says("#view", "Stored secrets")
        await type_secret(page, "dsn", TYPED)
        await page.click(f"{DIALOG} footer button", "Create")
        await page.says(DIALOG, "exists already")
        await page.fill(f"{DIALOG} [name=name]", "key")
        await page.fill(f"{DIALOG} [name=value]", "long4Hunter2" * 6_000)
        await page.click(f"{DIALOG} footer button", "Create")
        await page.says(DIALOG, "65536 bytes")
        await page.fill(f"{DIALOG} [name=value]", "first4Hunter2")
        await inspect(page, "new-secret")
        await confirm(page, "Create")
        site.request("PUT", "/v1/jobs/dump", job)
        await page.says("#view tbody tr:last-child", "1 job")
        await page.click("#view tbody tr:last-child button", "Set value")
        await page.fill(f"{DIALOG} [name=value]", TYPED)
        await inspect(page, "set-secret")
        assert await barriers(page) == []
        await confirm(page, "Set value")
        await type_secret(page, "cancelled", "cancelled4Hunter2")
        await confirm_nothing(page)
        traces = [await page.look(TRACES)]

        site.request("POST", "/v1/jobs/dump:run")
        await until(lambda: entries(site.request("GET", "/v1/jobs/dump/runs"))[0]["state"] == "failed")
        assert (tmp_path / "got").read_text("utf-8") == TYPED
        run = entries(site.request("GET", "/v1/jobs/dump/runs"))[0]["id"].replace("/", "%2F")
        await visit(page, f"run/{run}")
        await page.says("#view", "error: ***")
        own = [f"job/default%2Fdump{tab}" for tab in ("", "?tab=revisions", "?tab=definition")]
        views = await page.look("import('./ui/views.js').then(({ VIEWS }) => Object.keys(VIEWS))")
        lists = sorted(set(views) - {"job", "edit", "clone", "flow", "run", "queue"})
        for address in (*own, "edit/default%2Fdump", "logs?q=refused", "cluster?tab=findings", *lists):
            await visit(page, address)
            traces.append(await page.look(TRACES))

    assert site.secrets() == ["default/dsn", "default/key"]
    assert (b'"name":"key"' in seen.responses, b"set_secret" in seen.responses) == (True, True)
    assert b"Hunter2" not in seen.responses
    assert base64.b64encode(b"stored4Hunter2")[:16] not in seen.responses
    assert [text for text in (*traces, *page.asked, *seen.heads) if "Hunter2" in text] == []


async def confirm_nothing(page):
    await page.click(f"{DIALOG} footer button", "Cancel")
    await page.wait("document.querySelector('dialog') === null")


async def test_only_the_changes_of_secrets_that_would_work_are_offered(site):
    for key in ("shop/dsn", "shop/unused", "billing/dsn", "lab/hidden"):
        site.request("PUT", f"/v1/secrets/{key}", {"value": "hunter2"})
    site.request("PUT", "/v1/jobs/shop%2Fdump", {"shell": "true", "env": {"DSN": {"secret": "dsn"}}})
    async with page_at(f"{site.url}/#/secrets", site.token("team", "jobs@shop", "read@billing")) as page:
        await page.says("#view", "shop/unused")
        await inspect(page, "secrets")
        assert [row[0] for row in await rows_of(page)] == ["billing/dsn", "shop/dsn", "shop/unused"]
        enabled = "(row) => [...row.querySelectorAll('button:enabled')].map((button) => button.textContent)"
        offered = await page.look(f"[...document.querySelectorAll('#view tbody tr')].map({enabled})")
        assert offered == [[], ["Set value…"], ["Set value…", "Delete…"]]
        await page.click("#view tbody tr:last-child button", "Delete")
        await confirm(page, "Delete secret", "shop/unused")
        await type_secret(page, "api-key", "hunter2")
        assert await page.text(f"{DIALOG} [name=namespace]") == "shop"
        await inspect(page, "new-secret-of-team")
        await confirm(page, "Create")
        await page.says("#view", "shop/api-key")
        assert page.refused == []
    assert site.secrets() == ["billing/dsn", "lab/hidden", "shop/api-key", "shop/dsn"]
    async with page_at(f"{site.url}/#/secrets", site.token("on-call", "run@shop")) as page:
        await page.says("#view", "shop/dsn")
        assert await changes_offered(page) == set()


async def test_a_long_list_of_secrets_has_pages_and_marks_the_unreadable(site):
    row = {"namespace": "shop", "jobs": 0, "created_at": "2026-01-01T00:00:00Z", "updated_at": "2026-01-01T00:00:00Z"}
    listed = [row | {"name": f"key-{n:03}", "readable": n != 200} for n in range(202)]
    async with page_at(site.url, site.admin) as page:
        await page.fake("/v1/secrets", json.dumps({"secrets": listed}))
        await go(page, "#/secrets", "Settings")
        assert len(await rows_of(page)) == 200
        await page.click("#view a", "Next page")
        await page.says("#view tbody tr", "Unreadable")
        assert len(await rows_of(page)) == 2
        await inspect(page, "unreadable-secret")


async def test_an_administrator_sees_each_namespace_with_its_rights(site):
    allow = {"shop-devs": ["jobs", "data"], "968b4844-d5e7-4e18-a834-59927959369f": ["read"]}
    site.request(
        "PUT", "/v1/namespaces/shop", {"workers": ["web"], "pools": ["db"], "channels": ["chat"], "allow": allow}
    )
    site.request("PUT", "/v1/namespaces/billing", {"workers": ["batch"]})
    site.request("PUT", "/v1/pools/shop.mail", {"size": 2})
    team = site.token("shop-ci", "jobs@shop")
    site.token("web-hosts", "worker", group="web")
    site.token("old-ci", "jobs@lab", "read@billing")
    async with page_at(f"{site.url}/#/namespaces", site.admin) as page:
        await page.says("#view", "shop-ci")
        await inspect(page, "namespaces")
        assert await barriers(page) == []
        billing, shop, lab = [[" ".join(cell.split()) for cell in row] for row in await rows_of(page)]
        assert billing == ["billing", "–", "old-ci read", "batch", "–", "–"]
        assert shop[1] == "968b4844-d5e7-4e18-a834-59927959369f read shop-devs jobs, data"
        assert shop[2:] == ["shop-ci jobs web-hosts joins web", "web", "db shop.mail", "chat"]
        assert lab[:3] == ["lab no settings", "–", "old-ci jobs"]
    async with page_at(f"{site.url}/#/namespaces", team) as page:
        assert ([row[0] for row in await rows_of(page)], page.refused) == (["shop"], [])


async def test_the_audit_log_is_filtered_by_caller_beyond_its_newest_entries(site):
    site.request("PUT", "/v1/secrets/shop/dsn", {"value": "hunter2"}, site.token("shop-ci", "jobs@shop"))
    for size in range(201):
        site.request("PUT", "/v1/pools/db", {"size": size})
    site.token("on-call", "run@shop", "read", expires="90d")
    changes = "[aria-label=Changes]"
    async with page_at(f"{site.url}/#/access", site.admin) as page:
        await page.says(changes, "token boss")
        assert "shop/dsn" not in await page.text(changes)
        assert re.search(r"scopes read,run@shop · expires \d+ \w+ ", await page.text(changes))
        await inspect(page, "audit")
        await page.fill("[data-search]", "shop")
        await page.says("#view", "No change by shop is on record")
        await page.press(*"-ci")
        await page.says(changes, "shop/dsn")
        assert "token boss" not in await page.text(changes)
        assert await page.text(".foot code") == "peercron events --kind audit --by shop-ci"
        await inspect(page, "audit-by-caller")
        await page.click(f"{changes} button", "token shop-ci")
        await page.wait("document.querySelector('[data-search]').value === 'token shop-ci'")
        await page.says(changes, "shop/dsn")
        assert await barriers(page) == []


async def test_the_audit_log_shows_details_and_says_what_it_may_lack(site):
    entry = {"id": "9.1", "at": "2026-03-02T10:00:00Z", "kind": "audit", "what": "set_namespace", "name": "shop"}
    entry |= {"by": "user ada@shop.example", "allow": "968b4844-d5e7-4e18-a834-59927959369f=jobs+data,support=read"}
    place = {"index": 9, "id": "9", "missing": [{"from": None, "to": "2026-03-01T10:00:00Z", "why": "it was dropped"}]}
    async with page_at(site.url, site.token("team", "read@shop")) as page:
        await page.fake("kind=audit", "".join(f"data: {json.dumps(item)}\n\n" for item in (place, entry)))
        await go(page, "#/access", "Settings")
        await page.says("#view", "support=read")
        await page.says("#view", "Incomplete up to ")
        await inspect(page, "audit-incomplete")


async def test_signing_out_forgets_the_token_and_empties_every_tab(site):
    site.request("PUT", "/v1/jobs/payroll", {"shell": "true"})
    async with page_at(f"{site.url}/#/edit/default%2Fpayroll", site.admin) as page:
        await page.fill("[name=description]", "a draft")
        await page.tell("Runtime.evaluate", expression="void (window.other = open('./#/jobs'))", userGesture=True)
        await page.wait("other.document.body?.innerText.includes('payroll')")
        await page.tell("Page.bringToFront")
        await page.click(".nav button", "Sign out")
        await confirm(page, "Sign out")
        for tab in ("window", "other"):
            await page.wait(f"{tab}.document.body.innerText.includes('You have signed out')")
            assert await page.look(f"{tab}.document.body.innerHTML.includes('payroll')") is False
            assert await page.look(f"{tab}.sessionStorage.length") == 0
        await inspect(page, "signed-out")
        assert await barriers(page) == []
        await page.submit("Sign in")
        await page.says(DIALOG, "requires an access token")


async def test_a_tab_that_was_elsewhere_during_the_sign_out_comes_back_without_the_token(site):
    async with page_at(site.url, site.admin) as page:
        await page.tell("Runtime.evaluate", expression="void (window.other = open('./'))", userGesture=True)
        await page.wait("other.document.body?.innerText.includes('token boss')")
        await page.look("other.location.href = '/livez'")
        await page.wait("other.location.pathname === '/livez'")
        await page.tell("Page.bringToFront")
        await page.click(".nav button", "Sign out")
        await page.says("body", "You have signed out")
        await page.look("other.history.back()")
        await page.wait("other.location.pathname === '/' && other.document.title.includes('·')")
        assert site.admin not in await page.look("JSON.stringify({ ...other.sessionStorage, ...localStorage })")
        await page.submit("Sign in")
        await page.says(DIALOG, "peercron token create NAME --scope admin")
        await inspect(page, "sign-in")
        await enter(page, site.admin)
        await page.reload()
        await page.says(".nav footer", "token boss")


async def test_a_tab_on_another_member_never_gets_the_token(tmp_path):
    with cluster_in(tmp_path, size=2) as cluster:
        site, (_, far) = Site(cluster.nodes[0]), cluster.nodes
        async with page_at(f"{site.url}/#/cluster?tab=details", site.admin) as page:
            await page.click("a[target=_blank]", f"{far.host}:{far.http_port}")
            async with other_tab(page, f":{far.http_port}/") as other:
                await other.wait("/token boss|requires an access token/.test(document.body?.innerText)")
                assert (site.admin in await other.look(TRACES), await other.look("opener === null")) == (False, True)
                site.node.kill()
                await enter(other, site.admin)
                await other.click(".nav button", "Sign out")
                await other.says("body", "You have signed out")
                assert site.admin not in await other.look(TRACES)


async def test_a_reader_without_rights_is_told_so_and_sees_nothing_of_before(site):
    site.request("PUT", "/v1/jobs/shop%2Fpayroll", {"shell": "true"})
    async with page_at(f"{site.url}/#/jobs") as page:
        await page.says("#view", "user ada has none")
        assert "Offline" not in await page.text()
        site.request("PUT", "/v1/namespaces/shop", {"allow": {"shop-devs": ["read"]}})
        await page.says("#view", "payroll")
        await load_all_views(page)
        site.request("PUT", "/v1/namespaces/shop", {"allow": {}})
        await page.says("#view", "but have no rights")
        text = await page.text()
        assert [word for word in ("Offline", "payroll", "shop") if word in text] == []
        await inspect(page, "no-access")
        assert await barriers(page) == []
    async with page_at(site.url, site.token("hosts", "worker", group="web")) as page:
        await page.says("#view", "but have no rights")
        await page.click("#view button", "Sign out")
        await page.says("body", "You have signed out")


async def test_the_page_says_if_a_proxy_has_not_signed_the_person_out(site):
    site.request("PUT", "/v1/namespaces/shop", {"allow": {"shop-devs": ["read"]}})
    async with page_at(f"{site.url}/#/settings") as page:
        await page.click(".head button", "Sign out")
        await page.says(DIALOG, "You may still be signed in")
        await inspect(page, "still-signed-in")
        await page.says("#navigation", "Live · user ada")
