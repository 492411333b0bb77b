"""The commands of README.md and docs/ work as written, in order, and give the output that is shown."""

from __future__ import annotations

import contextlib

import pytest

from tests.e2e.page_examples import follow
from tests.style.docs_pages import PAGES, code_blocks

pytestmark = pytest.mark.timeout(600)

#: tests/execution/containers/test_page.py follows the page with this mark.
NEEDS_PODMAN = "<!-- examples: need podman -->"
FOLLOWED = [page for page, text in PAGES.items() if code_blocks(page, "console") and NEEDS_PODMAN not in text]
MARKS = {"docs/tutorial.md": [pytest.mark.long]}


@pytest.mark.parametrize("page", [pytest.param(page, marks=MARKS.get(page, [])) for page in FOLLOWED])
def test_the_commands_of_a_page_give_the_output_that_is_shown(page, tmp_path):
    with contextlib.closing(follow(page, tmp_path)) as outcomes:
        for outcome in outcomes:
            assert outcome.is_as_shown, f"\n{outcome}"


def test_a_wrong_output_and_a_wrong_exit_code_are_noticed(tmp_path, monkeypatch):
    commands = "$ word=a\n$ echo $word\na\n$ echo b\nc\n$ false\n$ false  # exits with 1\n"
    monkeypatch.setitem(PAGES, "page", f"<!-- examples: no cluster -->\n```console\n{commands}```\n")
    assert [outcome.is_as_shown for outcome in follow("page", tmp_path)] == [True, True, False, False, True]
