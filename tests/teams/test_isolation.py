"""Each team's answers and rows are the same with and without the other team.

Two teams use the same job names, owners, error lines and idempotency keys, and each also sends the other's names and
ids. Each request goes to two clusters: one with both teams, and one with its team alone. The checks are these:

1. A team's answers, rows and alerts are equal in both clusters. Exempt are totals of the state, cursors of runs and
   history, and the change numbers of application jobs.
2. A valid request succeeds with any scope that is enough, and is refused without one.
3. A refusal changes nothing. Exempt are a lock's wait that is over and a webhook's skipped run, which both get 409.
4. No attempt of a team's definition reaches a member, and no answer has a stored secret or a channel's target.
5. Namespaces that share a lock, pool, queue or flow learn no name of each other's jobs and runs, except from `after`.

A test fails until each addition to peercron is entered here:

- a route in `objects` with a valid request, or in `lists`; a parameter of a list in `lists.VALUES`;
- a key of a job in `definitions`, as harmless or as a crossing;
- a check of rights as a case that fails without it. `mutants` finds checks by the names of their functions, so enter a
  new function there.
"""

from __future__ import annotations

import gc

import pytest

from peercron.formats.jobspec.schema import DOCUMENT_KEYS, fields_of, table_types
from tests.teams import definitions, lists, messages, objects
from tests.teams.mutants import switchable
from tests.teams.requests import ENDPOINTS
from tests.teams.spared_checks import SPARED
from tests.teams.story import SCENES, play_seed

#: Routes that have cases of their own, and their classes.
SPECIAL = {
    **dict.fromkeys(("runBatch", "openFrames"), "INNER"),
    **dict.fromkeys(("openClient", "createPersonalToken", "importWorkerJobs"), "BODY"),
    **dict.fromkeys(("saveCheckpoint", "reportDefaults"), "OPEN"),
    **dict.fromkeys(messages.OF_WORKERS, "GROUP"),
}


@pytest.fixture(autouse=True)
def _rare_collections():
    before = gc.get_threshold()
    gc.set_threshold(100_000)
    yield
    gc.set_threshold(*before)


def test_each_route_has_cases_and_the_class_that_they_expect():
    expected = objects.CLASSES | SPECIAL | dict.fromkeys(lists.LISTS, "LIST")
    expected |= dict.fromkeys(lists.CLUSTER.split(), "CLUSTER") | dict.fromkeys(lists.OPEN.split(), "OPEN")
    assert {route: endpoint.access.name for route, endpoint in ENDPOINTS.items()} == expected


def test_each_parameter_of_a_list_has_values():
    assert {name for route in lists.LISTS for name in lists.parameters_of(route)} == lists.VALUES.keys()


def test_each_key_of_a_job_is_either_harmless_or_a_crossing():
    tables = (*definitions.HARMLESS.items(), *definitions.CROSSING.items())
    classified = [(table, key) for table, keys in tables for key in keys.split()]
    assert sorted(classified) == sorted((table.__name__, key) for table in table_types() for key in fields_of(table))
    assert set(DOCUMENT_KEYS) == {
        "version",
        "owner",
        "defaults",
        "jobs",
        "calendars",
        "pools",
        "channels",
        "namespaces",
    }


def test_each_harmless_key_has_an_example():
    examples = definitions.harmless_examples() + definitions.examples_with_names("shop/load")
    tried = {key for example in examples for key in example}
    assert set(definitions.HARMLESS["JobTable"].split()) - tried == {"name"}


@pytest.mark.parametrize("seed", [*range(6), *(pytest.param(n, marks=pytest.mark.exhaustive) for n in range(6, 500))])
def test_a_team_cannot_tell_whether_the_other_one_exists(seed):
    play_seed(seed)


@pytest.mark.long
@pytest.mark.timeout(900)
def test_all_cases_pass_and_one_fails_without_any_single_check():
    spared = {check for checks in SPARED.values() for check in checks}
    with switchable() as switches:
        for cases in SCENES:
            switches.survey(cases)
        assert spared - switches.checks.keys() == set()
        unnoticed = [check for check in switches.checks if check not in spared and not switches.failure_without(check)]
    assert not unnoticed, "no case fails without:\n" + "\n".join(unnoticed)
