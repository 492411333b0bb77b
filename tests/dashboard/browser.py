"""Drives a headless Chromium over the DevTools protocol, and records the requests and errors of a page."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urljoin

import aiohttp

from tests.dashboard.chromium import devtools_url

START_S = 60.0
WAIT_S = 30.0
POLL_S = 0.05
TABS_MAX = 200

KEY_CODES = {"Backspace": 8, "Tab": 9, "Enter": 13, "Escape": 27, " ": 32, "PageUp": 33, "PageDown": 34, "End": 35}
KEY_CODES |= {"Home": 36, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}

#: With the mouse, returns the point at which the element can be pressed, or null if the element is missing or covered.
#: With the keyboard, returns whether the element has the focus, and in which direction the tab key reaches it.
PLACE = """(element, byKeyboard) => {
  if (!element || element.disabled) return null;
  const box = element.type === "checkbox";
  if (byKeyboard) {
    const follows = document.activeElement.compareDocumentPosition(element) & Node.DOCUMENT_POSITION_FOLLOWING;
    return { box, reached: document.activeElement === element, back: !follows };
  }
  element.scrollIntoView({ block: "center", inline: "center" });
  const area = element.getClientRects()[0];
  if (!area) return null;
  const [x, y] = [area.x + area.width / 2, area.y + area.height / 2];
  return element.contains(document.elementFromPoint(x, y)) ? { x, y, box } : null;
}"""


@dataclass
class Page:
    """A page in the browser. `wrong` collects its exceptions, policy violations and console errors."""

    socket: aiohttp.ClientWebSocketResponse
    wrong: list[str] = field(default_factory=list)
    asked: list[str] = field(default_factory=list)
    #: The addresses of the requests that got status 403.
    refused: list[str] = field(default_factory=list)
    _count: int = 0
    _answers: dict[int, asyncio.Future[Any]] = field(default_factory=dict)
    #: True: use the keyboard instead of the mouse.
    by_keyboard: bool = False
    #: Faked responses: part of the address -> body.
    faked: dict[str, str] = field(default_factory=dict)
    _tasks: list[asyncio.Task[Any]] = field(default_factory=list)
    _navigated: asyncio.Event = field(default_factory=asyncio.Event)

    async def listen(self) -> None:
        """Read the messages of the browser, and keep the page's requests and errors."""
        async for message in self.socket:
            content = message.json()
            if "id" in content:
                self._answers.pop(content["id"]).set_result(content)
            else:
                self._handle_event(content["method"], content["params"])

    def _handle_event(self, method: str, params: dict[str, Any]) -> None:
        match method:
            case "Runtime.exceptionThrown":
                details = params["exceptionDetails"]
                self.wrong.append(str(details.get("exception", details).get("description", details)))
            case "Runtime.consoleAPICalled" if params["type"] in ("error", "warning", "assert"):
                self.wrong.append(str([each.get("value") for each in params["args"]]))
            # Network errors don't count: a page cannot prevent them when a test stops its node.
            case "Log.entryAdded" if params["entry"]["level"] == "error" and params["entry"]["source"] != "network":
                self.wrong.append(params["entry"]["text"])
            case "Network.requestWillBeSent":
                self.asked.append(params["request"]["url"])
            case "Network.responseReceived" if params["response"]["status"] == 403:
                self.refused.append(params["response"]["url"])
            case "Page.javascriptDialogOpening":
                self.wrong.append(f"a dialog: {params['message']}")
            case "Page.frameNavigated":
                self._navigated.set()
            case "Fetch.requestPaused":
                self._tasks.append(asyncio.ensure_future(self._fake(params)))

    async def _fake(self, params: dict[str, Any]) -> None:
        body = next((body for part, body in self.faked.items() if part in params["request"]["url"]), None)
        if body is None:
            await self.tell("Fetch.continueRequest", requestId=params["requestId"])
            return
        kind = [{"name": "Content-Type", "value": "application/json"}]
        coded = base64.b64encode(body.encode()).decode()
        await self.tell(
            "Fetch.fulfillRequest", requestId=params["requestId"], responseCode=200, responseHeaders=kind, body=coded
        )

    async def tell(self, method: str, **params: Any) -> Any:
        """Send a command and return its result."""
        self._count += 1
        answer = self._answers[self._count] = asyncio.get_running_loop().create_future()
        await self.socket.send_json({"id": self._count, "method": method, "params": params})
        result = await asyncio.wait_for(answer, START_S)
        assert "error" not in result, f"{method}: {result}"
        return result["result"]

    async def fake(self, part: str, body: str) -> None:
        """Send `body` as the response to each request whose address contains `part`."""
        self.faked[part] = body
        await self.tell("Fetch.enable", patterns=[{"urlPattern": f"*{part}*"}])

    async def open(self, url: str) -> None:
        """Go to an address, and wait until its page has replaced the old one. Before that, Chromium cannot go on."""
        self._navigated.clear()
        result = await self.tell("Page.navigate", url=url)
        is_new_document = "loaderId" in result and result.get("errorText") != "net::ERR_ABORTED"
        if is_new_document:
            await asyncio.wait_for(self._navigated.wait(), START_S)

    async def reload(self) -> None:
        """Reload, and wait until the new page has replaced the old one, which fails a script that is running."""
        self._navigated.clear()
        await self.tell("Page.reload")
        await asyncio.wait_for(self._navigated.wait(), START_S)

    async def submit(self, label: str) -> None:
        """Press the button of a form, and wait until the next page has replaced this one."""
        self._navigated.clear()
        await self.click("button", label)
        await asyncio.wait_for(self._navigated.wait(), START_S)

    async def look(self, script: str) -> Any:
        """Return the value of a JavaScript expression."""
        result = await self.tell("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in result, result["exceptionDetails"]
        return result["result"].get("value")

    async def text(self, selector: str = "body") -> str:
        """Return the visible text of an element; empty if there is no such element."""
        return str(await self.look(f"document.querySelector({selector!r})?.innerText ?? ''"))

    async def wait(self, script: str, timeout_s: float = WAIT_S) -> Any:
        """Wait until an expression is true, and return its value."""
        until_s = asyncio.get_running_loop().time() + timeout_s
        while not (found := await self.look(script)):
            if asyncio.get_running_loop().time() > until_s:
                raise AssertionError(f"waited {timeout_s:g} s for {script}; the page says:\n{await self.text()}")
            await asyncio.sleep(POLL_S)
        return found

    async def says(self, selector: str, text: str, timeout_s: float = WAIT_S) -> None:
        """Wait until an element contains this text."""
        await self.wait(f"document.querySelector({selector!r})?.innerText.includes({json.dumps(text)})", timeout_s)

    async def click(self, selector: str, text: str = "") -> None:
        """Press an element as a person does: with the mouse at its centre, or with the keyboard.

        `text`: choose the visible element with this text or label among those that match.
        """
        found = (
            f"[...document.querySelectorAll({selector!r})]"
            f".find((one) => one.checkVisibility() && (one.textContent + one.ariaLabel).includes({json.dumps(text)}))"
        )
        if self.by_keyboard:
            await self.press(" " if (await self._tab_to(found))["box"] else "Enter")
            return
        place = await self.wait(f"({PLACE})({found}, false)")
        await self.tell("Input.dispatchMouseEvent", type="mouseMoved", x=place["x"], y=place["y"])
        place = await self.wait(f"({PLACE})({found}, false)")  # the page may have changed before the mouse was there
        for kind in ("mousePressed", "mouseReleased"):
            where = {"x": place["x"], "y": place["y"]}
            await self.tell("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, **where)

    async def _tab_to(self, element: str) -> dict[str, bool]:
        """Press the tab key until the element, which is a JavaScript expression, has the focus."""
        for _ in range(TABS_MAX):
            place: dict[str, bool] = await self.wait(f"({PLACE})({element}, true)")
            if place["reached"]:
                return place
            await self.press("Tab", shift=place["back"])
        raise AssertionError(f"the tab key does not reach {element}")

    async def press(self, *keys: str, control: bool = False, shift: bool = False) -> None:
        """Press keys, one after another: characters, or names such as "Enter", "Tab" and "ArrowDown"."""
        for key in keys:
            text = {"Enter": "\r"}.get(key, key if len(key) == 1 and not control else "")
            code = KEY_CODES.get(key) or (ord(key.upper()) if key.isalnum() else 0)
            event = {"key": key, "windowsVirtualKeyCode": code, "modifiers": 2 * control + 8 * shift}
            await self.tell("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
            await self.tell("Input.dispatchKeyEvent", type="keyUp", **event)

    async def fill(self, selector: str, text: str) -> None:
        """Replace the text of a field: go there with the mouse or the keyboard, select all, and type."""
        if self.by_keyboard:
            await self._tab_to(f"document.querySelector({selector!r})")
        else:
            await self._click_into(selector)
        await self.press("a", control=True)
        await (self.tell("Input.insertText", text=text) if text else self.press("Backspace"))

    async def _click_into(self, selector: str) -> None:
        """Click a field until it has the focus. A live page can move between the aim and the click."""
        for _ in range(3):
            await self.click(selector)
            if await self.look(f"document.activeElement.matches({selector!r})"):
                return
        raise AssertionError(f"a click does not put the focus into {selector}")

    async def focus(self, selector: str) -> None:
        """Go to the first part of a field with several parts, such as one for a time."""
        field = f"document.querySelector({selector!r})"
        if self.by_keyboard:
            await self._tab_to(field)
            for _ in range(8):  # from behind, the tab key reaches its last part
                if await self.look(f"document.activeElement === {field}"):
                    await self.press("Tab", shift=True)
            await self.press("Tab")
        else:
            x, y = await self.wait(f"(({{x, y}}) => [x + 4, y + 10])({field}.getBoundingClientRect())")
            for kind in ("mousePressed", "mouseReleased"):
                await self.tell("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, x=x, y=y)

    async def pick(self, label: str) -> None:
        """Choose an item of the open menu, with the mouse or the arrow keys."""
        if not self.by_keyboard:
            await self.click(".menu button", label)
            return
        labels = await self.wait("[...document.querySelectorAll('.menu :enabled')].map((item) => item.textContent)")
        await self.press(*["ArrowDown"] * next(n for n, text in enumerate(labels) if label in text), "Enter")

    async def choose(self, selector: str, label: str) -> None:
        """Choose an option of a `select` with the arrow keys. A headless browser does not open its list."""
        field = f"document.querySelector({selector!r})"
        await self._tab_to(field)
        labels = await self.look(f"[...{field}.options].map((option) => option.text)")
        steps = labels.index(label) - await self.look(f"{field}.selectedIndex")
        await self.press(*["ArrowDown" if steps > 0 else "ArrowUp"] * abs(steps))

    async def resize(self, width: int, height: int, *, dark: bool = False) -> None:
        """Change the size of the screen, and whether the user prefers dark colours."""
        await self.tell(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 600
        )
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        await self.tell("Emulation.setEmulatedMedia", features=[scheme])

    async def picture(self, width: int, height: int, *, dark: bool = False) -> bytes:
        """Return a screenshot as PNG."""
        await self.resize(width, height, dark=dark)
        await asyncio.sleep(0.3)
        result = await self.tell("Page.captureScreenshot", format="png")
        return base64.b64decode(result["data"])


@asynccontextmanager
async def browser(*flags: str) -> AsyncIterator[Page]:
    """Yield a page in a new browser context, which shares no storage, cache or connection with earlier ones."""
    url = devtools_url(*flags)
    async with _connected(url) as whole:
        context = await whole.tell("Target.createBrowserContext", disposeOnDetach=True)
        target = await whole.tell("Target.createTarget", url="about:blank", **context)
        async with _connected(urljoin(url, f"/devtools/page/{target['targetId']}")) as page:
            for domain in ("Page", "Runtime", "Log", "Network"):
                await page.tell(f"{domain}.enable")
            yield page
        await whole.tell("Target.disposeBrowserContext", **context)


@asynccontextmanager
async def other_tab(page: Page, part: str) -> AsyncIterator[Page]:
    """Yield the tab that `page` has opened at an address that contains `part`."""
    own = (await page.tell("Target.getTargetInfo"))["targetInfo"]["targetId"]
    async with asyncio.timeout(WAIT_S):
        while True:
            targets = (await page.tell("Target.getTargets"))["targetInfos"]
            if found := [each for each in targets if each.get("openerId") == own and part in each["url"]]:
                break
    async with _connected(urljoin(devtools_url(), f"/devtools/page/{found[0]['targetId']}")) as tab:
        yield tab


@asynccontextmanager
async def _connected(url: str) -> AsyncIterator[Page]:
    async with aiohttp.ClientSession() as session, session.ws_connect(url, max_msg_size=0) as socket:
        page = Page(socket)
        listening = asyncio.create_task(page.listen())
        try:
            yield page
        finally:
            listening.cancel()
