"""The namespace that a caller means by a name that has none."""

import pytest

from peercron.access.own_namespace import namespace_of_caller, with_own_condition, with_own_lock
from peercron.access.rights import rights_from
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.tokens import Scope, parse_scopes
from peercron.core.model.triggers import ConditionTrigger, ManualTrigger


@pytest.mark.parametrize(
    ("scopes", "namespace"),
    [
        ("jobs@shop data@shop", "shop"),
        ("read@shop", "shop"),
        ("run@shop read", "default"),
        ("jobs@shop read@default", "default"),
        ("jobs@shop jobs@billing", "default"),
        ("admin", "default"),
        ("", "default"),
    ],
)
def test_only_a_caller_that_cannot_read_default_means_another_namespace(scopes, namespace):
    rights = rights_from(*parse_scopes(scopes.split()))
    assert namespace_of_caller(rights) == namespace
    assert namespace == "default" or not rights.has(Scope.READ, "default")


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ("state('a') < state ( \"b\" )", "state('shop/a') < state ( \"shop/b\" )"),
        ('exists("ops\\/a")', 'exists("ops\\/a")'),
        ("""state("a") == 'state("b")'""", """state("shop/a") == 'state("b")'"""),
    ],
)
def test_only_the_keys_of_a_condition_get_the_namespace(given, stored):
    definition = Definition("a", ConditionTrigger(given), CommandTask())
    assert with_own_condition(definition, "shop", None).trigger.condition == stored
    assert with_own_condition(definition, "shop", present=definition) == definition


def test_a_lock_stays_where_the_present_job_has_it():
    definition = Definition("a", ManualTrigger(), CommandTask(), lock="default/db")
    assert with_own_lock(definition, "shop", None).lock == "shop/db"
    assert with_own_lock(definition, "shop", present=definition).lock == "default/db"
