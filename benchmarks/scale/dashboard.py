"""Measures the dashboard in Chromium on a cluster with thousands of jobs and workers.

    python -m benchmarks.scale.dashboard [--jobs 5000] [--workers 2000] [--idle-seconds 60]

The cluster is that of the tests (`tests/dashboard/scene.py`), with three members and further jobs. For the traffic, its
schedules are paused, so that nothing changes, and the browser reaches it through a relay that counts bytes.

Each opening begins with an empty cache. The browser paints without a GPU, and shares the cores with the members and the
simulated workers, so times vary much. A search counts from the input to the painted rows. The traffic has both
directions with their HTTP headers.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
from contextlib import suppress

from benchmarks.support.cluster import temporary_folder
from benchmarks.support.report import markdown_table
from tests.dashboard.browser import Page, browser
from tests.dashboard.scene import Scene, scene_in, sign_in

#: Address of a view -> selector of its first rows.
VIEWS = {
    "#/": ".problem",
    "#/jobs": "tbody a.name",
    "#/runs": "tbody a",
    "#/cluster": ".chart rect",
    "#/cluster?tab=hosts": "tbody td",
}
TRIALS = 5
SEARCHES = ("report-4", "report-47", "report-471", "nightly", "tag:eu", "charge", "team-3", "zzz", "sync", "report-1")
#: Notes when the first rows are painted, in milliseconds since the navigation began.
FIRST_ROWS = """new MutationObserver((_, observer) => {
  if (!document.querySelector(%r)) return;
  observer.disconnect();
  requestAnimationFrame(() => setTimeout(() => (window.firstRows = performance.now())));
}).observe(document, { childList: true, subtree: true })"""
#: Puts a text into the filter, and returns the milliseconds until its result is painted.
SEARCH = """(async () => {
  const { live } = await import("./ui/lib/live.js");
  const field = document.querySelector("[data-search]");
  const began = performance.now();
  field.value = %r;
  field.dispatchEvent(new Event("input"));
  do await new Promise(requestAnimationFrame); while (live.isOutdated);
  await new Promise((resolve) => setTimeout(resolve));
  return performance.now() - began;
})()"""


class Relay:
    """Passes connections on to a node, and counts the bytes of both directions, headers included."""

    def __init__(self, host: str, port: int) -> None:
        self._target = (host, port)
        self.bytes = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        node_reader, node_writer = await asyncio.open_connection(*self._target)
        with suppress(asyncio.CancelledError):
            await asyncio.gather(self._copy(reader, node_writer), self._copy(node_reader, writer))

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                self.bytes += len(data)
                writer.write(data)
                await writer.drain()
        writer.close()


def add_jobs(scene: Scene, total: int) -> None:
    missing = total - scene.request("GET", "/v1/overview/navigation")["jobs"]
    jobs = [
        {
            "namespace": f"team-{n % 25}",
            "name": f"report-{n}",
            "description": f"Writes the {('nightly', 'weekly')[n % 2]} report of customer {n}",
            "tags": [("eu", "us", "apac")[n % 3]],
            "schedule": f"{n % 60} {n % 5} * * *",
            "timezone": scene.zone,
            "shell": "true",
        }
        for n in range(missing)
    ]
    for start in range(0, missing, 500):
        scene.request("POST", "/v1/apply?keep=1", {"jobs": jobs[start : start + 500]})


async def first_rows_ms(page: Page, url: str, selector: str) -> float:
    """Open the page with an empty cache."""
    await page.open("about:blank")
    await page.tell("Network.clearBrowserCache")
    script = await page.tell("Page.addScriptToEvaluateOnNewDocument", source=FIRST_ROWS % selector)
    await page.open(url)
    found = float(await page.wait("window.firstRows", 60))
    await page.tell("Page.removeScriptToEvaluateOnNewDocument", **script)
    return found


def _spread(values: list[float]) -> str:
    return f"{statistics.median(values):.0f} ({max(values):.0f})"


async def measure(scene: Scene, idle_s: float) -> None:
    node = scene.cluster.nodes[0]
    relay = Relay(node.host, node.http_port)
    server = await asyncio.start_server(relay.serve, "127.0.0.1", 0)
    relayed = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    rows = [["view", "first rows, ms: median (longest)", "KB a minute while nothing changes"]]
    async with browser() as page:
        await page.resize(1280, 800)
        await sign_in(page, scene.zone)
        for address, selector in VIEWS.items():
            times = [await first_rows_ms(page, f"{scene.url}/{address}", selector) for _ in range(TRIALS)]
            rows.append([address, _spread(times)])
        await first_rows_ms(page, f"{scene.url}/#/jobs", VIEWS["#/jobs"])
        await asyncio.sleep(5)  # the scripts of the other views are loaded
        searches = [await page.look(SEARCH % text) for text in SEARCHES]
        scene.request("POST", "/v1/cluster:pause", {})
        for row, (address, selector) in zip(rows[1:], VIEWS.items(), strict=True):
            await first_rows_ms(page, f"{relayed}/{address}", selector)
            await asyncio.sleep(5)
            before = relay.bytes
            await asyncio.sleep(idle_s)
            row.append(f"{(relay.bytes - before) * 60 / idle_s / 1000:.0f}")
    server.close()
    print(markdown_table(rows))
    print(f"\nA search of the jobs, from the input to the painted rows, ms: {_spread(searches)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=5_000)
    parser.add_argument("--workers", type=int, default=2_000)
    parser.add_argument("--idle-seconds", type=float, default=60.0, help="for each view")
    options = parser.parse_args()
    with temporary_folder() as folder, scene_in(folder, members=3, workers=options.workers) as scene:
        add_jobs(scene, options.jobs)
        online = scene.request("GET", "/v1/status")["workers"]["counts"]["online"]
        print(f"{scene.request('GET', '/v1/overview/navigation')['jobs']} jobs, {online} workers online\n")
        asyncio.run(measure(scene, options.idle_seconds))


if __name__ == "__main__":
    main()
