"""A group of 2,000 workers, and a run on all of them, built through `apply`."""

from __future__ import annotations

from peercron.core.commands.members import DrainMember
from peercron.core.commands.runs import RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.policies import MaxFailures, Mode
from peercron.core.model.runs import AttemptState
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import ManualTrigger
from tests.core.builders import done, finished, place, put, started
from tests.core.worker_builders import digest_of, expiry, opening

LOCKED = "dpkg: database is locked"


def add_fleet(state, count=2_000, group="web"):
    """Add the workers GROUP-0000 and so on, without a token that would close the API. Even ones have a tag."""
    done(state, CreateToken("admin", digest_of("admin"), (Scope.ADMIN,)))
    done(state, CreateToken(f"{group}-hosts", digest_of(group), (Scope.WORKER,), 0, group))
    for n in range(count):
        done(state, opening(f"{group}-{n:04}", group=group, tags=(("disk", "ssd"),) * (n % 2 == 0)))
    state.tokens.clear()


def lose(state, numbers, group="web"):
    for n in numbers:
        done(state, expiry(state, f"{group}-{n:04}.1"))


def start_patch(state, count=2_000, **keys):
    """Start a run on all workers. The last one is drained, and the two before it are lost."""
    done(state, DrainMember(f"web-{count - 1:04}.1", drained=True))
    lose(state, (count - 3, count - 2))
    keys = {"mode": Mode.PARALLEL, "workers": ("web",), "max_failures": MaxFailures(30)} | keys
    put(state, "patch", trigger=ManualTrigger(), **keys)
    run_id = str(done(state, RunJob("default/patch")).value)
    place(state)
    return run_id


def end_patch(state, run_id, count=2_000):
    """End all shards. 2 fail with their own name in the error line, and every 50th of the others in one way."""
    for n in range(count - 3):
        shard = state.runs[f"{run_id}#{n}"]
        done(state, started(shard))
        report = finished(shard)
        if n in (7, 8):
            tail = f"web-{n:04}: disk \x1b[31mfull\n"
            report = finished(shard, AttemptState.FAILED, exit_code=1, reason="exit code 1", output_tail=tail)
        elif n % 50 == 1:
            tail = f"step {n}\n{LOCKED}\n  at line {n}\n"
            report = finished(shard, AttemptState.FAILED, exit_code=100, reason="exit code 100", output_tail=tail)
        done(state, report)
