"""Replaces the expected results in this directory with the present ones: `python -m tests.core.golden`.

Run it only if you changed results on purpose, and no release has the newest feature level yet.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.core import builders, test_limits
from tests.core import test_golden_results as results
from tests.core.cluster_at_limits import lower_limits


def write(name: str, lines: Iterator[str]) -> None:
    (results.GOLDEN / name).write_text("".join([f"{line}\n" for line in lines]))


write(test_limits.NAME, test_limits.lines())
builders.LEVEL = results.LEVEL
write(results.COMMANDS, results.results_of_random_commands())
for name, scene in results.CLUSTERS.items():
    write(name, results.results_of_cluster(scene))
with pytest.MonkeyPatch.context() as patch:
    lower_limits(patch)
    write(results.LIMITS, results.results_of_busy_clusters())
for level, name in results.FILES_OF_LEVELS:
    write(f"level_{level}/{name}", iter(results.results_of_level(level, name)))
