"""Checks of a whole page: text that is cut or overlaps, and barriers for people with disabilities."""

import os
from pathlib import Path

from tests.dashboard import javascript
from tests.dashboard.browser import Page

LAYOUT = Path(__file__).with_name("layout.js").read_text(encoding="utf-8")
AXE = """axe.run(document, { resultTypes: ["violations"] }).then(({ violations }) => violations
  .filter(({ impact }) => impact === "serious" || impact === "critical")
  .map(({ id, nodes }) => `${id} (${nodes.length}): ${nodes[0].html.slice(0, 160)} ${nodes[0].failureSummary}`))"""
#: Ends after the page has been laid out, and its charts have been drawn at their new width.
FRAMES = "(async () => { for (let n = 0; n < 3; n++) await new Promise(requestAnimationFrame); })()"


async def layout_faults(page: Page) -> list[str]:
    await page.look(FRAMES)
    return await page.look(LAYOUT)


async def barriers(page: Page) -> list[str]:
    """Return the serious findings of axe."""
    if not await page.look("'axe' in window"):
        await page.look((javascript.installed() / "axe-core/axe.min.js").read_text(encoding="utf-8") + "; true")
    return await page.look(AXE)


async def inspect(page: Page, name: str) -> None:
    """Check the layout on a phone and on a desk. If the variable PICTURES names a folder, save a picture of each."""
    for width, height in ((360, 740), (1280, 800)):
        await page.resize(width, height)
        if folder := os.environ.get("PICTURES"):
            (Path(folder) / f"{name}-{width}.png").write_bytes(await page.picture(width, height))
        assert await layout_faults(page) == [], name
