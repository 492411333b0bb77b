"""The page and the README say what the results say."""

from __future__ import annotations

import re

import pytest

from benchmarks.faults.beside_cron.troubles import TROUBLES
from benchmarks.scale.beside_release import PER_RUN, ratio
from benchmarks.suite import page
from benchmarks.support.cluster import BenchmarkFailed
from tests.benchmarks.invented_results import FIGURES, result_of
from tests.style.docs_pages import PAGES

RESULTS = {name: result_of(name) for name in FIGURES}


@pytest.mark.parametrize(
    "text",
    [
        "peercron 7.1 on 2001-02-03, on an abacus",
        "20 ms (median), 90 ms (95th percentile) if its process is killed; 300 ms",
        "2 lost and 1 started twice, of 90 that cron finished",
        "| no network for 10 s | 60 | 2 | 0 | 1.0 s | 7.0 s |",
        "| 1,000 commands | 3 | 3.0 (2.0 to 9.0) | 1.0 | 3 | 0 |",
        "| 300 commands | 250 | at most 50 ms | beyond the histogram | 1.5 |",
        "| write gap | 1 | 60 | 30 | 0.50 |",
        "| elections | 1 | 0 | 2 | |",
        "| plain | 1 | 2.0 | 6.0 | 3.0 |",
    ],
)
def test_the_page_shows_good_and_bad_results(text):
    assert text in " ".join(page.render(RESULTS).split())


def test_the_next_page_has_each_heading_that_a_link_names():
    text = page.render(RESULTS)
    linked = re.findall(r"benchmarks\.md#([\w-]+)", "".join(PAGES.values())) + re.findall(r"\]\(#([\w-]+)", text)
    assert set(linked) <= {heading.lower().replace(" ", "-") for heading in re.findall(r"(?m)^## (.*)", text)}


def test_each_trouble_has_a_title():
    assert page.TROUBLES.keys() == {*TROUBLES, "busy-loops"}


def test_only_the_marked_part_of_the_readme_is_replaced():
    text = page.into_readme(f"first\n{page.README_BEGIN}\nstale\n{page.README_END}\nlast", RESULTS)
    assert (text[:5], "stale" in text, text[-4:]) == ("first", False, "last")
    assert "](docs/benchmarks.md#beside-cron) | 2 lost" in text
    assert page.into_readme(text, RESULTS) == text


@pytest.mark.parametrize("readme", ["", page.README_BEGIN, page.README_END + page.README_BEGIN])
def test_a_readme_without_its_marks_is_refused(readme):
    with pytest.raises(BenchmarkFailed, match="lacks the lines"):
        page.into_readme(readme, RESULTS)


def test_only_bursts_are_compared_pair_by_pair():
    assert [ratio(title, other=[2, 4, 8], this=[1, 8, 4]) for title in (PER_RUN, "gap")] == [0.5, 1]
    assert ratio("elections", other=[0], this=[1]) is None
