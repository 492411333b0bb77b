"""A browser that is too old, and a proxy whose sign-in has expired, each get a message that says what to do."""

from collections.abc import Callable
from dataclasses import dataclass

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from yarl import URL

from tests.dashboard.browser import browser
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, go, load_all_views, value_of
from tests.e2e.processes import cluster_in

pytestmark = IN_A_BROWSER

EXPIRED = "sign-in at the proxy"
#: How proxies turn away a request without a session.
REFUSALS = {
    "redirect": lambda request: web.Response(status=302, headers={"Location": f"http://localhost:{request.url.port}/"}),
    "form": lambda _: web.Response(text="<form>Sign in</form>", content_type="text/html"),
    "401": lambda _: web.json_response({}, status=401),
    "403": lambda _: web.Response(status=403, text="Forbidden"),
}


@dataclass
class Proxy:
    node_url: str
    url: str = ""
    refuses: Callable[[web.Request], bool] = lambda _: False
    refusal: Callable[[web.Request], web.Response] = REFUSALS["redirect"]
    refused_writes: int = 0

    async def handle(self, request):
        if self.refuses(request):
            self.refused_writes += request.method != "GET"
            return self.refusal(request)
        url, body = URL(self.node_url + request.raw_path, encoded=True), await request.read() or None
        async with (
            aiohttp.ClientSession(auto_decompress=False) as session,
            session.request(request.method, url, headers=request.headers, data=body) as answer,
        ):
            response = web.StreamResponse(status=answer.status, headers=answer.headers)
            await response.prepare(request)
            async for chunk in answer.content.iter_any():
                await response.write(chunk)
            return response


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with cluster_in(tmp_path_factory.mktemp("cluster"), size=1) as cluster:
        cluster.add_job({"name": "report", "shell": "true"})
        yield cluster


@pytest.fixture
async def proxy(cluster):
    proxy, app = Proxy(f"http://{cluster.nodes[0].host}:{cluster.nodes[0].http_port}"), web.Application()
    app.router.add_route("*", "/{path:.*}", proxy.handle)
    async with TestServer(app) as server:
        proxy.url = str(server.make_url("/"))
        yield proxy


@pytest.fixture
async def page(proxy):
    async with browser() as page:
        await page.resize(1280, 800)
        yield page


async def test_a_browser_that_lacks_a_feature_is_told_which_browsers_work(proxy, page):
    for lack in ("delete Map.groupBy", "delete AbortSignal.any", "CSS.supports = () => false", "delete window.CSS"):
        script = await page.tell("Page.addScriptToEvaluateOnNewDocument", source=lack)
        await page.open(f"{proxy.url}#/jobs")
        await page.says("body", "This browser is too old")
        assert "peercron status" in await page.text()
        await page.open("about:blank")
        await page.tell("Page.removeScriptToEvaluateOnNewDocument", **script)
    assert ([url for url in page.asked if "/v1/" in url], page.wrong) == ([], [])


async def test_an_expired_sign_in_is_named_and_the_draft_outlasts_it(proxy, page):
    await page.open(f"{proxy.url}#/edit/report")
    await page.says(".checks", "The definition is valid")
    await page.fill("[name=timeout]", "1m")
    # The page loads all views in the background. The browser would log each one that the proxy turns away.
    await load_all_views(page)
    refresh = "import('./ui/lib/live.js').then(({ live }) => live.start())"
    for refusal in REFUSALS.values():
        proxy.refusal, proxy.refuses = refusal, lambda _: True
        await page.look(refresh)
        await page.says("#alarms", EXPIRED)
        assert await page.text(DIALOG) == ""  # no access token would help
        proxy.refuses = lambda _: False
        await page.look(refresh)
        await page.wait(f"!document.body.innerText.includes('{EXPIRED}')")
    await page.wait("import('./ui/lib/live.js').then(({ live }) => live.stream.isConnected)")
    assert (await value_of(page, "[name=timeout]"), page.wrong) == ("1m", [])


async def test_a_change_that_the_proxy_turns_away_is_sent_once_and_is_not_in_doubt(proxy, page):
    await page.open(f"{proxy.url}#/job/report")
    proxy.refuses = lambda request: request.path.endswith(":run")
    for count, refusal in enumerate(REFUSALS.values(), 1):
        proxy.refusal = refusal
        await page.click(".head button", "Run now")
        await page.click(f"{DIALOG} button", "Run now")
        await page.says(f"{DIALOG} [role=alert]", EXPIRED)
        assert ("unknown" in await page.text(DIALOG), proxy.refused_writes) == (False, count)
        await page.click(f"{DIALOG} button", "Cancel")


async def test_a_script_that_the_proxy_turns_away_leaves_no_empty_page(proxy, page):
    proxy.refuses = lambda request: request.path == "/ui/lib/dom.js"
    await page.open(f"{proxy.url}#/theme")
    await page.says("body", "Reload the page")
    proxy.refuses = lambda request: request.path.startswith("/ui/flow/")
    await page.reload()
    await page.says("#view h1", "Settings")
    proxy.refuses = lambda _: True
    await go(page, "#/flows", "Not loaded")
    await page.says("#view", EXPIRED)
    proxy.refuses = lambda _: False
    await page.click("#view button", "Reload")
    await page.says("#view h1", "Flows")
