"""No repair is offered that the job's declared params would refuse."""

from __future__ import annotations

import pytest

from peercron.core.commands.runs import RunJob
from peercron.core.model.params import DeclaredParam
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.views.problems.advice import advice_for
from tests.core.builders import cluster, done, finished, only_run, put
from tests.views.listed_problems import listed


@pytest.mark.parametrize("is_flow", [False, True])
@pytest.mark.parametrize(("choices", "is_offered"), [(("mon", "tue"), True), (("mon",), False)])
def test_a_retry_is_offered_only_with_valid_params(is_flow: bool, choices: tuple[str, ...], is_offered: bool) -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger())
    if is_flow:
        put(state, "step", trigger=ManualTrigger(), after=("default/job",))
    done(state, RunJob("default/job", (("day", "tue"),)))
    done(state, finished(only_run(state), AttemptState.FAILED))
    put(state, trigger=ManualTrigger(), declared_params=(DeclaredParam("day", choices=choices),))
    repair = advice_for(state, listed(state)[0], 0).repair
    assert type(repair).__name__.startswith("Retry") == is_offered
