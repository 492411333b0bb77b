"""The clocks of a cluster were two hours ahead: a person gets an alert, and repairs the time on Home."""

from peercron.core.feature_level import LEVEL
from tests.dashboard.browser import browser
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, open_on
from tests.e2e.processes import Cluster, running, wait_for
from tests.e2e.wrong_clock import set_clock, use_settable_clock

pytestmark = IN_A_BROWSER


async def test_a_time_ahead_is_told_and_rewound(tmp_path) -> None:
    cluster, sent = Cluster(tmp_path), tmp_path / "sent"
    sent.touch()
    for node in cluster.nodes:  # wrong from the start, so that the leader does not rewind by itself
        use_settable_clock(node, tmp_path)
        set_clock(node, tmp_path, 7_200_000)
    with running(cluster):
        wait_for(lambda: cluster.leader().status().get("level") == LEVEL, "the feature level")
        cluster.request("PUT", "/v1/channels/ops", {"kind": "command", "target": f"cat >> {sent}"})
        cluster.request("PUT", "/v1/alerts/cluster", {"channels": ["ops"]})
        cluster.add_job({"name": "pulse", "every": "1s", "shell": "true"})
        wait_for(lambda: cluster.ledger("pulse"), "a run")
        for node in cluster.nodes:
            set_clock(node, tmp_path, 0)
        async with browser() as page:
            await open_on(page, cluster.nodes[0], "#/")
            wait_for(lambda: "peercron rewind" in sent.read_text(), "the alert", 90)
            await page.says(".problem", "its time is ahead")
            await page.click(".problem button", "Rewind")
            await page.says(DIALOG, "ran early: ")
            await page.click("dialog button", "Rewind")
            await page.says("footer.foot", "The cluster is healthy")
            assert page.wrong == []
        wait_for(lambda: "has the time of its clocks again" in sent.read_text(), "the all-clear")
