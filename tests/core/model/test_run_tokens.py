"""A task says how far the token of its runs reaches."""

import pytest

from peercron.core.feature_level import level_of
from peercron.core.model.task_kinds import (
    ClassTask,
    CommandTask,
    Container,
    HttpTask,
    has_shared_data,
    is_isolated,
    without_token_fields,
)

URL = "http://app/sync"
#: A task, whether it is isolated, and whether it has shared data.
CASES = [
    (CommandTask(shell="id"), False, True),
    (ClassTask("shop:f"), False, True),
    (CommandTask(shell="id", user="nobody"), True, False),
    (CommandTask(shell="id", user="nobody", shares_data=True), True, True),
    (CommandTask(container=Container("app:1")), True, False),
    (HttpTask("GET", URL), True, False),
    (HttpTask("GET", URL, shares_token=True), True, False),
    (HttpTask("GET", URL, sends_token=False), True, False),
]


@pytest.mark.parametrize(("task", "isolated", "shared"), CASES)
def test_only_the_nodes_own_code_gets_data_without_asking(task, isolated, shared):
    assert (is_isolated(task), has_shared_data(task)) == (isolated, shared)


@pytest.mark.parametrize("task", [task for task, *_ in CASES])
def test_a_worker_of_level_4_can_read_the_task(task):
    for_worker = without_token_fields(task)
    assert (level_of(for_worker) <= 4, is_isolated(for_worker)) == (True, is_isolated(task))
