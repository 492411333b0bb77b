"""The manual builds as a site without a warning, shows what a repository's web view shows, and needs no other host."""

from __future__ import annotations

import json
import re
import shutil
from collections import Counter
from html import unescape

import pytest
from aiohttp import test_utils, web
from markdown_it import MarkdownIt

from tests.dashboard.browser import browser
from tests.dashboard.chromium import CHROMIUM
from tests.style.docs_pages import PAGES
from tests.style.project_tools import ROOT, run


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Build a copy, because Zensical writes the site and a cache beside its configuration."""
    folder = tmp_path_factory.mktemp("manual")
    shutil.copytree(ROOT / "docs", folder / "docs")
    shutil.copy(ROOT / "mkdocs.yml", folder)
    built = run("zensical", "build", "--strict", cwd=folder)
    assert built.returncode == 0, built.stdout + built.stderr
    return folder / "site"


def markup_counts(html):
    """Count the blocks of a page, and the characters that Markdown may take for markup."""
    text = unescape(re.sub(r"(?s)<!--.*?-->|<[^>]*>", "", html))
    return Counter(re.findall(r"<(li|ul|ol|tr|pre|em|h[1-4])[ >]", html) + re.findall(r"[\\|<*_`]", text))


def test_the_navigation_has_each_page_once():
    listed = re.findall(r"(?m) (\S+\.md)$", (ROOT / "mkdocs.yml").read_text().partition("\nnav:")[2])
    assert sorted(f"docs/{page}" for page in listed) == sorted(PAGES.keys() - {"README.md"})


@pytest.mark.lint
def test_the_site_is_whole_and_loads_nothing_from_other_hosts(site):
    index = json.loads((site / "search.json").read_text())
    searchable = {entry["location"].partition("#")[0] for entry in index["items"]}
    differing = {}
    for page in sorted(PAGES.keys() - {"README.md"}):
        name = page.removeprefix("docs/").removesuffix(".md") + ".html"
        html = (site / name).read_text()
        assert name in searchable
        assert re.findall(r'<(?:script|link|img|iframe)[^>]*(?:src|href)="(?:https?:)?//[^"]*', html) == []
        # The theme would load the scripts for these from other hosts.
        assert re.findall(r'class="[^"]*(?:mermaid|glightbox|pyodide)', html) == []
        # A link to a folder or to a file outside the manual is no error for Zensical.
        links = set(re.findall(r'<a [^>]*href="([^":#]+)["#]', html[html.index("<article") :]))
        assert [link for link in links if not ((site / name).parent / link).is_file()] == []
        # The site's Markdown is not CommonMark: a list needs an empty line before it, and a nested one four spaces.
        on_site = markup_counts(html[html.index("<article") : html.index("</article>")])
        in_web_view = markup_counts(MarkdownIt("commonmark").enable("table").render(PAGES[page]))
        if on_site != in_web_view:
            differing[page] = (on_site - in_web_view, in_web_view - on_site)
    assert differing == {}
    assert "SHOP_*. A single * passes" in (site / "reference/settings.html").read_text()
    for sheet in site.rglob("*.css"):
        assert re.findall(r"url\(['\"]?(?:https?:)?//[^)]*", sheet.read_text()) == []


@pytest.mark.browser
@pytest.mark.skipif(CHROMIUM is None, reason="needs Chromium")
async def test_a_browser_finds_a_key_follows_the_colour_scheme_and_asks_no_other_host(site):
    app = web.Application()
    app.router.add_static("/", site)
    only_loopback = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
    async with test_utils.TestServer(app) as server, browser(only_loopback) as page:
        url = str(server.make_url("/"))
        for width, scheme in ((390, "default"), (1280, "slate")):
            await page.resize(width, 800, dark=scheme == "slate")
            await page.open(f"{url}reference/job-keys.html")
            await page.wait(f"document.readyState === 'complete' && document.body.dataset.mdColorScheme === '{scheme}'")
            assert await page.look("document.documentElement.scrollWidth") <= width
        search = "[...document.body.children].find((each) => each.shadowRoot)?.shadowRoot"
        await page.wait(f"!!{search}?.querySelector('input')")
        await page.click(".md-search__button")
        await page.wait(f"!!{search}.activeElement")
        await page.tell("Input.insertText", text="lost_after")
        await page.wait(f"{search}.querySelector('a')?.textContent.includes('lost_after')")
        assert [each for each in page.asked if not each.startswith((url, "data:"))] == []
        assert page.wrong == []
