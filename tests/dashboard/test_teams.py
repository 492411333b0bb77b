"""The dashboard of a person who has scopes only in some namespaces."""

from contextlib import asynccontextmanager

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.inspection import inspect
from tests.dashboard.scene import scene_in, sign_in
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, confirm, go, value_of
from tests.dashboard.test_views import JOB, views

pytestmark = [*IN_A_BROWSER, pytest.mark.timeout(300)]

#: Words of a failed request, and names of other teams.
UNWANTED = ("could not be", "does not exist", "backup-postgres", "web-001")
LOADED = "import('./ui/lib/live.js').then(({ live }) => live.data !== undefined && !live.isOutdated)"


@asynccontextmanager
async def page_with(scene, name, *scopes):
    """Yield the page of a new token. The node must refuse none of its requests."""
    token = scene.request("POST", "/v1/tokens", {"name": name, "scopes": scopes})["token"]
    async with browser() as page:
        await page.resize(1280, 800)
        await sign_in(page, scene.zone, token)
        await page.open(f"{scene.url}/#/cluster?tab=findings")  # a link that an administrator has sent
        await page.says("#view .tabs", "Details")
        yield page
        assert (page.refused, page.wrong) == ([], [])


async def visit(page, address):
    await go(page, "#/nowhere", "Not found")
    await page.look(f"location.hash = '#/{address}'")
    await page.wait("document.querySelector('#view h1')?.innerText !== 'Not found'")
    await page.wait(LOADED)


async def changes_offered(page, within="#view"):
    buttons = f"document.querySelectorAll('{within} [data-scope]:not([data-scope=read])')"
    return set(await page.look(f"[...{buttons}].map((button) => button.textContent || button.ariaLabel)"))


async def test_a_team_sees_its_own_and_is_offered_what_it_may_do(tmp_path):
    with scene_in(tmp_path) as scene:
        row = {"workers": ["batch"], "pools": ["warehouse"], "channels": ["pager"]}
        scene.request("PUT", "/v1/namespaces/billing", row)
        async with page_with(scene, "team", "jobs@billing", "run@etl", "data@shop") as page:
            await opens_each_view(page, scene)
            await creates_a_job_with_a_stored_secret(page, scene)
            await changes_only_its_own_pools(page)
        async with page_with(scene, "on-call", "run@billing", "read") as page:
            await acts_only_in_its_namespace(page, scene)
            await is_offered_no_retry_of_a_flow_that_leaves_its_namespace(page)
        async with page_with(scene, "night", "run@default") as page:
            await is_shown_a_silence_with_its_namespace(page, scene)
        async with page_with(scene, "boss", "admin") as page:
            await creates_the_token_of_a_team(page)


async def opens_each_view(page, scene):
    for name, (address, _) in views(scene).items():
        await visit(page, address)
        text = await page.text()
        assert [word for word in UNWANTED if word in text] == [], text
        await inspect(page, f"team-{name}")


async def creates_a_job_with_a_stored_secret(page, scene):
    await visit(page, "jobs")
    await page.click(".head a", "New job")
    await page.says("#view", "The definition is valid")
    assert (await page.text("[name=workers]")).splitlines() == ["One worker of batch", "Every worker of batch"]
    await page.click("summary", "More keys")
    await page.click("#view button", "Variable")
    await page.fill("[name=variable]", "DSN")
    await page.choose("[name=source]", "A stored secret")
    await page.fill("[name=value]", "dsn")
    await page.says("#view", "secret set")
    await page.click(".saving button", "Create job")
    await page.click(".head a", "Edit")
    await page.fill("[name=description]", "changed")
    assert (await value_of(page, "[name=source]"), await value_of(page, "[name=value]")) == ("secret", "dsn")
    await inspect(page, "team-secret")
    await page.click(".saving button", "Save as revision 2")
    await page.click(".tabs a", "Definition")
    await page.says(".definition", 'secret = "dsn"')
    job = scene.request("GET", "/v1/jobs/billing%2Fhello")
    assert (job["workers"], job["env"]) == (["batch"], {"DSN": {"secret": "dsn"}})


async def changes_only_its_own_pools(page):
    await visit(page, "pools")
    assert await changes_offered(page) == {"New pool…"}
    await page.click("#view button", "New pool")
    await page.fill(f"{DIALOG} [name=size]", "2")
    await page.fill(f"{DIALOG} [name=name]", await value_of(page, f"{DIALOG} [name=name]") + "db")
    await confirm(page, "Save")
    await page.says("#view", "billing.db")
    assert await changes_offered(page) == {"New pool…", "Edit…", "Delete…"}


async def acts_only_in_its_namespace(page, scene):
    addresses = views(scene)
    for name in ("run", "flow", "cluster", "queue", "state", "locks", "pools", "tokens"):
        await visit(page, addresses[name][0])
        assert await changes_offered(page) == set(), name
    await visit(page, "")
    await inspect(page, "on-call-home")
    offered = await changes_offered(page)
    assert (any("Repair" in label for label in offered), "Retry from step…" in offered) == (True, False)
    await visit(page, JOB)
    assert await changes_offered(page, ".head") == {"Pause…", "Run now…"}
    await page.click(".trouble button", "Silence")
    await confirm(page, "Silence")
    await page.click(".trouble button", "End the silence")
    await page.says("#toasts", "are sent again")


async def is_offered_no_retry_of_a_flow_that_leaves_its_namespace(page):
    await page.wait("""import('./ui/actions/repairs.js').then(({ repairButton }) => {
        const own = { kind: 'retry_flow', job: 'billing/a', command: '' };
        return !!repairButton(own) && !repairButton({ ...own, other_namespaces: ['etl'] });
    })""")


async def is_shown_a_silence_with_its_namespace(page, scene):
    scene.request("PUT", "/v1/jobs/tidy", {"shell": "true"})
    await visit(page, "job/default%2Ftidy")
    await page.click(".head [aria-haspopup]")
    await page.click("[role=menuitem]", "Silence")
    await page.says(DIALOG, "alert silence default/tidy")
    await inspect(page, "team-silence")
    await confirm(page, "Silence")


async def creates_the_token_of_a_team(page):
    await visit(page, "access")
    await page.click("#view button", "New token")
    await page.fill(f"{DIALOG} [name=name]", "two-teams")
    await page.click(f"{DIALOG} [name=read]")
    await page.fill(f"{DIALOG} [name=namespaces]", "shop, etl")
    await inspect(page, "new-token")
    await confirm(page, "Create")
    await page.says("#view", "read@shop, read@etl")
