"""Steps that the browser tests of all views share."""

import json

import pytest

from tests.dashboard.browser import Page
from tests.dashboard.chromium import CHROMIUM
from tests.e2e.processes import Node

IN_A_BROWSER = [
    pytest.mark.browser,
    pytest.mark.skipif(
        CHROMIUM is None, reason="no chromium: the dashboard is not tested in a browser (apt install chromium)"
    ),
]
BY_MOUSE_AND_KEYBOARD = pytest.mark.parametrize("by_keyboard", [False, True], ids=["mouse", "keyboard"])
DIALOG = "dialog[open]"


async def open_on(page: Page, node: Node, address: str = "#/") -> None:
    await page.resize(1280, 800)
    await page.open(f"http://{node.host}:{node.http_port}/{address}")
    await page.wait("document.querySelector('#view h1') !== null")


async def go(page: Page, address: str, title: str) -> None:
    """Open an address, and wait for its heading."""
    await page.look(f"location.hash = {json.dumps(address)}")
    await page.says("#view > .head h1", title)


async def confirm(page: Page, verb: str, typed: str = "", timeout_s: float = 30) -> None:
    """Press the button of the open dialog, and wait until the dialog is closed."""
    title = await page.wait(f"document.querySelector('{DIALOG}')?.ariaLabel")
    if typed:
        await page.fill(f"{DIALOG} [name=typed]", typed)
    await page.click(f"{DIALOG} footer button:last-child", verb)
    await page.wait(f"document.querySelector('{DIALOG}')?.ariaLabel !== {json.dumps(title)}", timeout_s)


async def starts_on_cancel(page: Page) -> bool:
    await page.wait(f"document.querySelector('{DIALOG}') !== null")
    return await page.look("document.activeElement.textContent") == "Cancel"


async def value_of(page: Page, selector: str) -> str:
    return str(await page.look(f"document.querySelector({selector!r}).value"))


async def load_all_views(page):
    """Wait for the scripts that the page would load in the background."""
    await page.look(
        "import('./ui/views.js').then(({ VIEWS }) => Promise.all(Object.values(VIEWS).map((v) => v.load())))"
    )
