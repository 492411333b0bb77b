"""A command about a whole flow costs in proportion to the number of its steps. These tests count work, and not time."""

from peercron.core.commands.external_triggers import CallHook
from peercron.core.commands.runs import CancelFlow, RetryFlow
from peercron.core.limits import UNREPAIRED_RUNS_PER_STEP_MAX
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import HookTrigger, ManualTrigger
from tests.core.builders import cluster, done, finished, only_run, place, put
from tests.core.test_cost_of_workers import lines_of


def lines_of_retry_and_cancel(steps):
    """Return the cost for a failed flow, whose steps already have as many kept runs as they may."""
    state = cluster("a")
    put(state, "first", trigger=HookTrigger())
    for n in range(steps):
        put(state, f"step-{n}", trigger=ManualTrigger(), after=("default/first",))
    flow = done(state, CallHook("default/first")).value
    done(state, finished(only_run(state, "first")))
    while state.runs:
        place(state)
        done(state, finished(next(run for run in state.runs.values() if run.live_attempt), AttemptState.FAILED))

    def retry_and_cancel():
        assert done(state, RetryFlow(flow)).value == steps
        done(state, CancelFlow(flow))
        for run in list(state.runs.values()):
            done(state, finished(run, AttemptState.CANCELLED))

    for _ in range(UNREPAIRED_RUNS_PER_STEP_MAX):
        retry_and_cancel()
    assert [*map(len, state.unrepaired_runs.values())] == [UNREPAIRED_RUNS_PER_STEP_MAX] * steps
    return lines_of(retry_and_cancel)


def test_four_times_the_steps_cost_about_four_times_as_much():
    assert lines_of_retry_and_cancel(120) < 4.4 * lines_of_retry_and_cancel(30)
