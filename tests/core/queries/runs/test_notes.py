"""The notes of a run come from its reason, or from that of a shard."""

import pytest

from peercron.core import run_notes
from peercron.core.model.runs import Run, RunState, Shard
from peercron.core.queries.runs.notes import notes_of
from peercron.core.reasons import coded, words
from peercron.core.reasons.texts import TEXTS
from peercron.core.run_notes import noted
from peercron.views.runs.history import row_of_run
from tests.core.builders import NOW, cluster, info

CUT = noted("cut")


def ended(reason="", *shards, state=RunState.SUCCEEDED):
    rows = tuple(Shard(n, info("n1").id, outcome, (), NOW, text) for n, (outcome, text) in enumerate(shards))
    return Run("u/1", "u", "default/a", NOW, False, state, NOW, finished_ms=NOW, reason=reason, ended=rows)


@pytest.mark.parametrize(
    ("run", "notes"),
    [
        (ended(noted("")), ""),
        (ended(f"HTTP 200 OK; {CUT}"), "cut"),
        (ended(CUT, state=RunState.FAILED), ""),
        (ended("", (RunState.SUCCEEDED, "HTTP 200 OK"), (RunState.FAILED, CUT)), ""),
        (ended("", (RunState.SUCCEEDED, ""), (RunState.SUCCEEDED, CUT)), "on n1: cut"),
        (ended("2 of 3 nodes", (RunState.SUCCEEDED, CUT)), "on n1: cut"),
        (ended(noted("own"), (RunState.SUCCEEDED, CUT)), "own"),
    ],
)
def test_a_success_has_its_own_notes_or_those_of_its_first_shard_with_one(run, notes):
    state = cluster("n1")
    assert notes_of(state, run) == notes
    reason = words(row_of_run(state, run).reason)
    assert reason.startswith(run.reason)
    assert reason.endswith(notes)


def test_the_history_knows_each_code_whose_sentence_is_a_note():
    assert {code for code, text in TEXTS.items() if text.startswith(run_notes.BEGINNINGS)} == set(run_notes.CODES)
    assert notes_of(cluster("n1"), ended(coded("flow_results_full", 9))).startswith("result dropped: the results")
