"""The manual builds as a site without a warning, shows what a repository's web view shows, and needs no other host."""

from __future__ import annotations

import json
import re
from collections import Counter

import pytest
from markdown_it import MarkdownIt

from tests.style.docs_pages import PAGES
from tests.style.project_tools import run

pytestmark = pytest.mark.lint


def blocks(html):
    return Counter(re.findall(r"<(li|tr|pre|h[1-4])[ >]", html))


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
        on_site = blocks(html.partition("<article")[2].partition("</article>")[0])
        in_web_view = blocks(MarkdownIt("commonmark").enable("table").render(PAGES[page]))
        if on_site != in_web_view:
            differing[page] = (on_site - in_web_view, in_web_view - on_site)
    assert differing == {}
    for sheet in tmp_path.rglob("*.css"):
        assert re.findall(r"url\(['\"]?(?:https?:)?//[^)]*", sheet.read_text()) == []
