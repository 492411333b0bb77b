"""The manual builds as a site without a warning, shows what a repository's web view shows, and needs no other host."""

from __future__ import annotations

import json
import re
from collections import Counter
from html import unescape

import pytest
from markdown_it import MarkdownIt

from tests.style.docs_pages import PAGES
from tests.style.project_tools import run

pytestmark = pytest.mark.lint


def markup_counts(html):
    """Count the blocks of a page, and the characters that Markdown may take for markup."""
    text = unescape(re.sub(r"(?s)<!--.*?-->|<[^>]*>", "", html))
    return Counter(re.findall(r"<(li|ul|ol|tr|pre|em|h[1-4])[ >]", html) + re.findall(r"[\\|<*_`]", text))


def test_the_site_is_whole_and_loads_nothing_from_other_hosts(tmp_path):
    built = run("mkdocs", "build", "--strict", "--site-dir", str(tmp_path))
    assert built.returncode == 0, built.stderr
    index = json.loads((tmp_path / "search" / "search_index.json").read_text())
    searchable = {entry["location"].partition("#")[0] for entry in index["docs"]}
    differing = {}
    for page in sorted(PAGES.keys() - {"README.md"}):
        name = page.removeprefix("docs/").removesuffix(".md") + ".html"
        html = (tmp_path / name).read_text()
        assert name in searchable
        assert re.findall(r'<(?:script|link|img|iframe)[^>]*(?:src|href)="(?:https?:)?//[^"]*', html) == []
        # The site's Markdown is not CommonMark: a list needs an empty line before it, and a nested one four spaces.
        on_site = markup_counts(html[html.index("<article") : html.index("</article>")])
        in_web_view = markup_counts(MarkdownIt("commonmark").enable("table").render(PAGES[page]))
        if on_site != in_web_view:
            differing[page] = (on_site - in_web_view, in_web_view - on_site)
    assert differing == {}
    assert "SHOP_*. A single * passes" in (tmp_path / "reference/settings.html").read_text()
    for sheet in tmp_path.rglob("*.css"):
        assert re.findall(r"url\(['\"]?(?:https?:)?//[^)]*", sheet.read_text()) == []
