"""A member has a different state: Home names it, and shows the whole repair."""

from peercron.core.feature_level import LEVEL
from tests.dashboard.browser import browser
from tests.dashboard.steps import IN_A_BROWSER, go, open_on
from tests.e2e.processes import Cluster, running, wait_for
from tests.e2e.test_state_comparison import change_snapshot

pytestmark = IN_A_BROWSER

CODE = "[...document.querySelectorAll('.notice.bad code, .problem code')].map((each) => each.textContent)"
FINDINGS_CODE = "[...document.querySelectorAll('.findings code')].map((each) => each.textContent)"
MEMBER_ICONS = "[...document.querySelectorAll('.hosts tbody tr')].map((row) => row.querySelector('svg').outerHTML)"


async def test_home_shows_the_commands_that_repair_a_different_state(tmp_path) -> None:
    cluster = Cluster(tmp_path)
    for node in cluster.nodes:
        node.command[node.command.index("peercron")] = "tests.e2e.frequent_comparisons"
    with running(cluster):
        good, _, odd = cluster.nodes
        wait_for(lambda: good.status().get("level") == LEVEL, "the feature level")
        cluster.request("PUT", "/v1/state/shop/stock", b"right value")
        wait_for(lambda: b"right value" in odd.get("/v1/state/shop/stock"), "the value on the odd member")
        assert odd.stop() == 0
        change_snapshot(odd, b"right value", b"wrong value")
        cluster.start()
        wait_for(lambda: "diverged" in good.status().get("note_codes", ()), "the problem")
        async with browser() as page:
            await open_on(page, good)
            await page.says(".notice.bad", "n3 has a different state")
            await page.says(".problem", "n3 has a different state")
            assert await page.look(CODE) == ["peercron doctor", "peercron member remove n3"]
            await page.click(".problem a.button", "Open")
            await page.says(".findings", "peercron member remove n3")
            repair = "peercron member remove n3 # once n3 is removed, start it with --join and an empty --data-dir"
            assert repair in await page.look(FINDINGS_CODE)
            await go(page, "#/cluster", "Cluster")
            await page.says("table.hosts", "has a different state")
            first, second, third = await page.look(MEMBER_ICONS)
            assert first == second != third
            assert page.wrong == []
