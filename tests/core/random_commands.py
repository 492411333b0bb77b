"""Random commands: some are valid in the current state, some only in an earlier state, and some in no state.

The same seed always gives the same commands.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.external_triggers import CallHook, EmitEvent, StagePayload
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import (
    AdoptJobs,
    ApplyJobs,
    DeleteJob,
    FailBack,
    Fire,
    MoveColocation,
    MoveJob,
    PauseJob,
    PutJob,
    ResumeJob,
    RollBackJob,
    StageJobs,
)
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.commands.locks import AcquireLock, ForsakeLock, GrantLock, ReleaseLock
from peercron.core.commands.members import DrainMember, ExpireSession, Invite, OpenSession, ReportCode, Uninvite
from peercron.core.commands.message_queues import (
    AckItems,
    CancelItem,
    DeleteQueue,
    ExtendDelivery,
    MoveCalls,
    NackItems,
    PurgeQueue,
    PutItem,
    PutQueue,
    ReceiveItems,
    ReplayItems,
    RescheduleItem,
    TakeItem,
)
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace, SetNamespace
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.runs import (
    AttemptFinished,
    AttemptReady,
    AttemptStarted,
    Backfill,
    CancelBackfill,
    CancelFlow,
    CancelRun,
    Checkpoint,
    Contend,
    DismissFlow,
    PairEnds,
    PinRun,
    PlaceRun,
    ReportDefaults,
    RetryFlow,
    ReviewBackfill,
    RunJob,
)
from peercron.core.commands.secrets import DeleteSecret, ReencryptSecret, SetSecret
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.commands.snapshot_restore import (
    AbandonRestore,
    AdoptSnapshot,
    BeginRestore,
    EndRuns,
    RaiseGeneration,
    RecordSuccesses,
    StageSnapshot,
    StageSuccesses,
    StopAwaitingWorkers,
)
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.limits import NODE_RUNS_MAX, SLICE_MS_MIN
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, CommandProbe, EndpointProbe, FileProbe, HealthReport
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.job_statuses import JobStatus, Pause
from peercron.core.model.jobs import Definition
from peercron.core.model.joins import Pairing
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.members import Role
from peercron.core.model.params import Params
from peercron.core.model.policies import (
    Backoff,
    Concurrency,
    Failback,
    FlowPolicy,
    Guarantee,
    Losers,
    Misfire,
    MisfirePolicy,
    Mode,
    OnAbsent,
    Overlap,
    Quorum,
    Require,
    Retry,
    RetryOn,
)
from peercron.core.model.repairs import Success
from peercron.core.model.resources import DeclaredCalendar, DeclaredChannel, DeclaredPool
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.secrets import Ciphertext
from peercron.core.model.slice_mode import SliceEntry, is_leaderless
from peercron.core.model.task_kinds import NOT_NOW_EXIT_CODE, ClassTask, CommandTask
from peercron.core.model.tokens import NAMESPACE_SCOPES, Scope
from peercron.core.model.triggers import (
    AtTrigger,
    ConditionTrigger,
    EventTrigger,
    EveryTrigger,
    HookTrigger,
    ManualTrigger,
    ProbeTrigger,
    QueueTrigger,
)
from peercron.core.planner.joins import JoinSlots
from peercron.core.queries.flows.packed_flows import unpack_flow
from peercron.core.queries.jobs.jobs_by_topic import CHECKED
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from tests.core.builders import HOUR, SECOND, all_runs, definition, info

NODES = ("a", "b", "c", "w")
JOBS = ("x", "y", "z")
#: Reported outcomes of attempts: all states, including invalid ones. The usual ones are more frequent.
ENDS = (*AttemptState, *[AttemptState.SUCCEEDED, AttemptState.FAILED, AttemptState.LOST] * 3)


CHECKS = (
    Check("port", EndpointProbe("", 80), observers=2),
    Check("web", CommandProbe(("true",))),
)


EVENT_TRIGGERS = (
    ConditionTrigger('state("k") < 10'),
    ConditionTrigger('exists("k") and not exists("other/l")'),
    HookTrigger(),
    EventTrigger("default", "deployed"),
    QueueTrigger("default", "q"),
    ProbeTrigger(Check(TRIGGER_CHECK, EndpointProbe("db", 1)), well=False),
    ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/in"))),
)


def some_command(dice: Random, state: ClusterState) -> Command:
    return dice.choice(CHOICES)(dice, state)


def some_definition(dice: Random) -> Definition:
    triggers = (EveryTrigger(SECOND), EveryTrigger(SECOND, 7), AtTrigger(dice.randrange(9_999_999)), ManualTrigger())
    after = dice.choice(((), (), (), (), ("default/x",), ("default/x", "default/y")))
    if dice.random() < 0.15:
        concurrency = Concurrency(dice.choice((1, 2, 0)))
        consumer = definition(dice.choice(JOBS), trigger=ManualTrigger(), queue="default/q", concurrency=concurrency)
        if consumer.name == JOBS[0]:
            return consumer
        return replace(
            consumer, task=ClassTask("shop:mail"), keep_result_ms=2 * SECOND if concurrency.per_node > 1 else None
        )
    if dice.random() < 0.1:
        return _queue_mode_definition(dice)
    some = definition(
        dice.choice(JOBS),
        after=after,
        require=dice.choice(tuple(Require)) if after else Require.ALL_SUCCEEDED,
        trigger=ManualTrigger() if after else dice.choice(triggers if dice.random() < 0.7 else EVENT_TRIGGERS),
        owner=dice.choice(("", "file")),
        nodes=dice.choice(((), (), (), (), ("a",), ("b", "w"), ("nobody",))),
        overlap=dice.choice(tuple(Overlap)),
        guarantee=dice.choice(tuple(Guarantee)),
        concurrency=dice.choice((Concurrency(), Concurrency(per_job=1), Concurrency(per_node=1))),
        pool=dice.choice(("", "", "db", "other")),
        lock=dice.choice(("", "", "default/m", "default/r")),
        jitter_ms=dice.choice((0, 0, 0, 900)),
        retry=dice.choice((Retry(), Retry(2, base_ms=500), Retry(1, Backoff.FIXED, 0, on=RetryOn.SAME_NODE))),
        misfire=Misfire(dice.choice(tuple(MisfirePolicy)), dice.choice((0, 2_500)), dice.choice((1, 3, 20))),
        timeout_ms=dice.choice((0,) * 9 + (-1,)),
        checks=dice.choice(((),) * 4 + (CHECKS, CHECKS[:1], (replace(CHECKS[0], fall=1),))),
        flow=dice.choice((*[FlowPolicy()] * 4, FlowPolicy(dice.choice(tuple(Overlap)), dice.choice((0, 5, -1))))),
        **_sharing_fields(dice),
    )
    return _without_quorum(some) if is_leaderless(some) and dice.random() < 0.9 else some


def _queue_mode_definition(dice: Random) -> Definition:
    """Return a job in mode queue. Sometimes it names no queue, which is invalid."""
    return definition(
        dice.choice(JOBS),
        mode=Mode.QUEUE,
        queue=dice.choice(("default/q", "default/q", "default/r", "")),
        concurrency=Concurrency(dice.choice((1, 2))),
        overlap=dice.choice(tuple(Overlap)),
        trigger=dice.choice((EveryTrigger(SECOND), EveryTrigger(SECOND), ManualTrigger(), *EVENT_TRIGGERS)),
        jitter_ms=dice.choice((0, 0, 900)),
        retry=dice.choice((Retry(), Retry(1, base_ms=500))),
        lock=dice.choice(("", "default/m")),
    )


def _without_quorum(some: Definition) -> Definition:
    """Reset most settings that are not allowed if the nodes run the job without a quorum."""
    trigger = EveryTrigger(SECOND) if isinstance(some.trigger, ManualTrigger) else some.trigger
    plain = replace(some, trigger=trigger, after=(), require=Require.ALL_SUCCEEDED, retry=Retry(), jitter_ms=0)
    overlap = some.overlap if some.overlap is Overlap.ALLOW else Overlap.FORBID
    return replace(plain, overlap=overlap, concurrency=Concurrency(), pool="", lock="")


def _sharing_fields(dice: Random) -> dict[str, Any]:
    """Return a mode, and settings that belong to this mode or to another. One job in four has mode slice."""
    if dice.random() < 0.75:
        after_ms = dice.choice((0, SECOND, 60_000))
        mode = dice.choice([*[Mode.SINGLE] * 5, Mode.STANDBY, Mode.TURNS, Mode.PARALLEL, Mode.CONTEND])
        return {"mode": mode, "failback": dice.choice(tuple(Failback)), "failback_after_ms": after_ms} | {
            "losers": dice.choice(tuple(Losers)),
            "quorum": dice.choice(tuple(Quorum)),
            **dice.choice(({}, {"sync": True}, {"sync": True, "count": 2}, {"order": ("b", "a")})),
            "where": dice.choice((*("",) * 17, "dc == 'p'", "dc == 'p'", "dc = ")),
        }
    absent = dice.choice((OnAbsent.SKIP, OnAbsent.SKIP, OnAbsent.FILL))
    return {"mode": Mode.SLICE, "slice_ms": dice.choice((SLICE_MS_MIN,) * 3 + (10_000, 1)), "on_absent": absent}


def _open(dice: Random, state: ClusterState) -> Command:
    name = dice.choice(NODES)
    member = state.members.get(f"id-{name}")
    session = (member.session if member else 0) + dice.choice((1, 0, 0, 0, -1, 3))
    role = Role.WITNESS if name == "w" else Role.VOTER
    # Sometimes a node uses the name of another node, or reports other facts about itself than in its last session.
    return OpenSession(
        info(
            dice.choice((name,) * 9 + NODES),
            id=f"id-{name}",
            role=role,
            dc=dice.choice("pq"),
            incarnation=dice.choice(("", "x", "x", "x", "y")),
            runs_max=dice.choice((1, 2, NODE_RUNS_MAX)),
        ),
        session,
    )


def _invite(dice: Random, state: ClusterState) -> Command:
    address = f"{dice.choice('abcdef')}:7400"
    role = dice.choice((Role.VOTER, Role.VOTER, Role.WITNESS, Role.LEARNER))
    return dice.choice((Invite(address, role, dice.choice(("", "a", "e", "a b"))), Uninvite(address)))


def _drain(dice: Random, state: ClusterState) -> Command:
    return DrainMember(f"id-{dice.choice((*NODES, 'nobody'))}", dice.random() < 0.3)


def _expire(dice: Random, state: ClusterState) -> Command:
    name = dice.choice(NODES)
    member = state.members.get(f"id-{name}")
    return ExpireSession(f"id-{name}", (member.session if member else 1) - dice.choice((0, 0, 0, 1)))


def _put(dice: Random, state: ClusterState) -> Command:
    definition, if_revision = some_definition(dice), dice.choice((None, None, None, 0, state.index))
    definition = _as_imported(definition) if state.level >= 8 and state.index % 4 == 0 else definition
    return _with_status(PutJob(definition, if_revision, dice.choice((None, None, True, False))), state)


def _roll_back(dice: Random, state: ClusterState) -> Command:
    return RollBackJob(f"default/{dice.choice(JOBS)}", dice.randrange(4), dice.choice((None, None, -1, state.index)))


def _move(dice: Random, state: ClusterState) -> Command:
    old, new, definition = dice.choice(JOBS), dice.choice(JOBS), dice.choice((None, some_definition(dice)))
    command = MoveJob(f"default/{old}", "default", new, dice.choice((None, None, -1, state.index)), definition)
    return _with_status(command, state)


def _as_imported(definition: Definition) -> Definition:
    """Return the job with the keys that `crontab import` gives it. Its misfire window is short."""
    keys = {"mode": Mode.STANDBY, "together_on": "a"} if definition.mode in (Mode.SINGLE, Mode.STANDBY) else {}
    task = CommandTask(shell="true", is_of_crontab=True)
    return replace(definition, task=task, misfire=replace(definition.misfire, window_ms=2_000), **keys)


def _apply(dice: Random, state: ClusterState) -> Command:
    definitions = tuple(some_definition(dice) for _ in range(dice.randrange(4)))
    paused = tuple((f"default/{name}", dice.random() < 0.2) for name in JOBS if dice.random() < 0.3)
    if state.level >= 8 and state.index % 2:
        definitions = tuple(map(_as_imported, definitions))
    command = ApplyJobs(definitions, dice.choice((None, "file")), dice.choice((False, False, True)), paused)
    if state.level >= 6:
        command = replace(command, is_file=state.index % 4 > 0, take_over=state.index % 4 == 1)
    if state.level >= 7 and state.index % 3 == 0:
        command = replace(command, parameters=tuple((each.key, ("day", "db")) for each in definitions))
    if state.level >= 7 and state.index % 3 == 1:
        released = tuple((f"default/{name}", "file") for name in (*JOBS[:2], "nobody"))
        command = replace(command, linked_owners=(("", ("file",)), ("file", ())), released=released)
    if (own := _dice_of_level_5(state)) is None:
        return command
    return replace(command, **_file_fields(own, state, definitions, paused), **_more_owners(own))


def _dice_of_level_5(state: ClusterState) -> Random | None:
    """Return dice for the fields of level 5, or None to leave them out. The other draws of a seed stay the same."""
    return Random(state.index + state.now_ms) if state.level >= 5 and state.index % 3 == 0 else None


def _status(dice: Random, state: ClusterState, is_paused: bool | None) -> JobStatus:
    end_ms = dice.choice((*(0, state.now_ms - 1, state.now_ms + 5_000) * 3, -1))
    pause = Pause(end_ms, dice.choice(("", "new disks")))
    status = JobStatus(pause if is_paused else None, dice.random() < 0.5)
    return replace(status, is_paused_by_hand=True) if is_paused and state.level >= 6 and state.index % 2 else status


def _with_status(command: PutJob | MoveJob, state: ClusterState) -> Command:
    own = _dice_of_level_5(state)
    return command if own is None else replace(command, status=_status(own, state, command.paused))


def _file_fields(
    dice: Random, state: ClusterState, definitions: tuple[Definition, ...], paused: tuple[tuple[str, bool], ...]
) -> dict[str, Any]:
    """Return the statuses, resources and moves of a file. Most moves lead from a free name to a job of the file."""
    resources = (
        DeclaredCalendar("c", (dice.choice(("sat", "sun", "sat", "no day")),)),
        DeclaredPool("db", dice.choice((1, 3, 0, -1))),
        DeclaredChannel("file", ChannelKind.COMMAND, "true", cluster=dice.choice((None, False))),
    )
    keys, wanted = [f"default/{name}" for name in JOBS], [each.key for each in definitions]
    free = [key for key in keys if key not in wanted]
    moves = [*zip(dice.sample(free, len(free)), wanted, strict=False)]
    if dice.random() < 0.2:
        moves.append((dice.choice(keys), dice.choice((*keys, "default/nobody"))))
    return {
        "statuses": tuple((key, _status(dice, state, is_paused)) for key, is_paused in paused),
        "resources": tuple(dice.sample(resources, dice.randrange(4))),
        "moves": tuple(moves),
    }


def _more_owners(dice: Random) -> dict[str, Any]:
    return {"more_prune_owners": dice.choice(((), (), ("",), ("other", "file")))}


def _stage_jobs(dice: Random, state: ClusterState) -> Command:
    file_id, number = dice.choice(("f", "g", "h", "i", "j", "")), dice.randrange(-1, 2)
    definitions = tuple(some_definition(dice) for _ in range(dice.randrange(4)))
    if (own := _dice_of_level_5(state)) is None:
        return StageJobs(file_id, JobsPart(number, definitions))
    paused = tuple((each.key, own.random() < 0.5) for each in definitions)
    return StageJobs(file_id, JobsPart(number, definitions, paused, **_file_fields(own, state, definitions, paused)))


def _adopt_jobs(dice: Random, state: ClusterState) -> Command:
    more = _more_owners(own) if (own := _dice_of_level_5(state)) else {}
    return AdoptJobs(dice.choice((*state.staged_files, "f")), dice.randrange(3), dice.choice((None, "file")), **more)


def _renaming_file(dice: Random, state: ClusterState) -> Command:
    """Return a file with most of the present jobs, in which some have other names. It is usually valid."""
    kept = [job.definition for job in state.jobs.values() if dice.random() < 0.9]
    free = [name for name in (*JOBS, "u", "v") if f"default/{name}" not in state.job_uids]
    renamed = dice.sample(kept, min(len(kept), dice.choice((1, 1, 2))))
    names = dict(zip([each.key for each in renamed], dice.sample(free, len(free)), strict=False))
    moves = {key: f"default/{name}" for key, name in names.items()}
    definitions = tuple(
        replace(each, name=names.get(each.key, each.name), after=tuple(moves.get(key, key) for key in each.after))
        for each in kept
    )
    return ApplyJobs(definitions, dice.choice((None, "file")), moves=tuple(moves.items()), **_more_owners(dice))


def some_command_with_files(dice: Random, state: ClusterState) -> Command:
    """Like `some_command`, but more commands apply job files. Needs feature level 5."""
    return dice.choice((*[some_command] * 14, *[_apply, _renaming_file] * 2, _stage_jobs, _adopt_jobs))(dice, state)


def _named(*kinds: Callable[[str], Command]) -> Callable[[Random, ClusterState], Command]:
    return lambda dice, _: dice.choice(kinds)(f"default/{dice.choice((*JOBS, 'nobody'))}")


def _run(dice: Random, state: ClusterState) -> Command:
    params = dice.choice(((), (), (("day", "mon"),), (("no good", ""),)))
    again = _run_id(dice, state) if dice.random() < 0.1 else ""
    key = state.runs[again].job_key if again in state.runs else f"default/{dice.choice((*JOBS, 'nobody'))}"
    return RunJob(key, params, again, alone=dice.random() < 0.2)


def _flow(dice: Random, state: ClusterState) -> Command:
    """Return a command that cancels, dismisses or retries a flow, which may be live or ended."""
    ended = [unpack_flow(packed).flow.id for kept in state.ended_flows.values() for packed in kept]
    flow_id = dice.choice([*state.flows, *ended, "1/1"])
    if dice.random() < 0.3:
        return (
            CancelBackfill(dice.choice([*state.backfills]))
            if state.backfills and state.index % 2
            else CancelFlow(flow_id)
        )
    start = dice.choice(("", "", *[f"default/{name}" for name in JOBS]))
    return DismissFlow(flow_id) if state.level >= 7 and state.index % 4 == 0 else RetryFlow(flow_id, start)


def _run_id(dice: Random, state: ClusterState) -> str:
    live = [run_id for run_ids in state.live_runs.values() for run_id in run_ids]
    known = [run.id for run in all_runs(state)]
    return dice.choice(live or known or ["1/1"]) if dice.random() < 0.9 else dice.choice(["1/1", *known])


def _cancel(dice: Random, state: ClusterState) -> Command:
    return CancelRun(_run_id(dice, state))


def _place(dice: Random, state: ClusterState) -> Command:
    for row in state.backfills.values():
        if row.edited_index and not row.ended_ms:
            left_out = [(nth, str(coded("slot_left_schedule"))) for nth in dice.sample(range(-1, 4), 2)]
            return ReviewBackfill(row.id, row.edited_index - (dice.random() < 0.2), tuple(left_out))
    run_id = dice.choice(list(state.unplaced)) if state.unplaced and dice.random() < 0.9 else _run_id(dice, state)
    has_more = state.level >= 5 and state.index % (2 if "#" in run_id else 20) == 0
    return PlaceRun(run_id, (1, 2, 1, 99) if has_more else ())


def _pair(dice: Random, state: ClusterState) -> Command:
    """Return the leader's pairing for a join, or one with random slots."""
    if not state.upstream_ends:
        return PairEnds(dice.choice([*state.jobs, "gone"]), 0, (), ())
    job = state.jobs[dice.choice(list(state.upstream_ends))]
    end = dice.choice(state.upstream_ends[job.uid])
    guess = Pairing(end.slot_ms, tuple([(key, end.slot_ms) for key in job.definition.after]))
    planned = JoinSlots(state, job, state.now_ms).command()[0] if dice.random() < 0.7 else None
    return planned or PairEnds(job.uid, job.revision, (guess,), (end.run_id,))


def _fire(dice: Random, state: ClusterState) -> Command:
    """Return a plan that fires slots of a job. One plan in four has a random mistake."""
    uid = dice.choice([*state.jobs, "gone"])
    job, cursor = state.jobs.get(uid), state.cursors.get(uid)
    revision, after_ms = (job.revision, cursor.after_ms) if job and cursor else (1, 1)
    recent = range(
        max(after_ms + 1, state.now_ms - dice.choice((SECOND, SECOND, 10 * SECOND, 2 * HOUR))), state.now_ms + 1
    )
    slots = tuple(sorted(dice.sample(recent, min(len(recent), dice.choice((0, 1, 1, 1, 2, 5))))))
    through_ms = slots[-1] if slots else after_ms
    fire = Fire(
        uid, revision, after_ms, slots, through_ms, dice.choice((-1, through_ms + SECOND)), later=dice.choice((0, 0, 3))
    )
    if dice.random() < 0.75:
        return fire
    back_ms = after_ms - dice.choice((1, SECOND, HOUR))
    return dice.choice(
        (
            replace(fire, after_ms=back_ms, slots=(max(0, after_ms), *slots)),
            replace(fire, revision=revision - 1),
            replace(fire, slots=(*slots, *slots)),
            replace(fire, slots=(*slots, through_ms + HOUR), through_ms=through_ms + HOUR),
            replace(fire, unlisted_through_ms=after_ms + 1),
            replace(fire, next_ms=after_ms),
        )
    )


def _token(dice: Random, state: ClusterState) -> tuple[str, int]:
    """Return a run id and a token: usually those of a live attempt, sometimes old or invalid ones."""
    held = [pair for tokens in state.live_attempts.values() for pair in tokens.items()]
    past = [(run.id, attempt.token) for run in all_runs(state) for attempt in run.attempts]
    if held and dice.random() < 0.8:
        return dice.choice(held)
    return dice.choice(past) if past and dice.random() < 0.9 else ("1/1", dice.randrange(99))


def _started(dice: Random, state: ClusterState) -> Command:
    run_id, token = _token(dice, state)
    return AttemptStarted(run_id, token, state.now_ms)


def _ready(dice: Random, state: ClusterState) -> Command:
    return AttemptReady(*_token(dice, state))


def _contend(dice: Random, state: ClusterState) -> Command:
    """Let a node contend for a run. Usually it is a node that was asked to contend."""
    member_id = f"id-{dice.choice(NODES)}"
    run_id = _run_id(dice, state)
    if state.contests and dice.random() < 0.8:
        run_id, asked = dice.choice(list(state.contests.items()))
        member_id = dice.choice((*asked, member_id))
    member = state.members.get(member_id)
    return Contend(run_id, member_id, (member.session if member else 1) - dice.choice((0, 0, 0, 1)))


def _finished(dice: Random, state: ClusterState) -> Command:
    run_id, token = _token(dice, state)
    end = AttemptFinished(run_id, token, dice.choice(ENDS), state.now_ms, dice.choice((None, 0, 1)), "why", "out")
    end = replace(end, exit_code=NOT_NOW_EXIT_CODE) if state.level >= 8 and state.index % 3 == 0 else end
    end = replace(end, has_filled_disk=state.level >= 7 and state.index % 7 == 0)
    end = replace(end, error_output="denied" * (state.level >= 8 and state.index % 3 == 0))
    return replace(end, retry_after_ms=(0, 0, 0, 0, 700, -1, -2, -9)[state.index % 8]) if state.level >= 6 else end


def _checkpoint(dice: Random, state: ClusterState) -> Command:
    run_id, token = _token(dice, state)
    data = dice.randbytes(3)
    if state.level >= 7 and data[0] % 6 == 1:
        return PinRun(run_id, token)
    if state.level >= 8 and data[0] % 6 == 2:
        members = [*state.members, "id-x"]
        deployed = ("import:shop",) * (data[2] % 2)
        return ReportCode(members[data[1] % len(members)], (("import:shop", str(data[2] % 3)),), deployed)
    if state.level >= 8 and data[0] % 6 in (4, 5):
        members = [*state.members, "id-x", ""]
        return MoveColocation("default/a", members[data[1] % len(members)], members[data[2] % len(members)])
    if state.level >= 6 and data[0] % 3 == 0:
        return ReportDefaults(run_id, token, (("db", data.hex()),))
    return Checkpoint(run_id, token, data)


def _calendar(dice: Random, state: ClusterState) -> Command:
    return dice.choice((SetCalendar("c", ("sat",)), SetCalendar("c", ("no day",)), DeleteCalendar("c")))


def _pause_all(dice: Random, state: ClusterState) -> Command:
    return dice.choice((PauseCluster(), ResumeCluster(), ResumeCluster(), RecordChange("remove_member", "n3")))


def _backfill(dice: Random, state: ClusterState) -> Command:
    back = sorted({max(0, state.now_ms - dice.randrange(-500, 9_000)) for _ in range(dice.randrange(4))})
    return Backfill(f"default/{dice.choice(JOBS)}", tuple(back), dice.random() < 0.3, dice.choice((1, 1, 2, 0)))


def _pool(dice: Random, state: ClusterState) -> Command:
    return dice.choice((*[SetPool("db", dice.choice((0, 1, 3, -1)))] * 5, DeletePool("db")))


def _access(dice: Random, state: ClusterState) -> Command:
    name = dice.choice(("ci", "ops", "ops", "no good"))
    if dice.random() < 0.4:
        return RevokeToken(name, dice.random() < 0.5)
    scopes = tuple(dice.sample((*NAMESPACE_SCOPES, Scope.ADMIN), dice.randrange(4)))
    command = CreateToken(name, dice.randbytes(dice.choice((32, 32, 32, 31))), scopes, dice.choice((0, 5_000, -1)))
    of_teams = (
        SetNamespace("other", workers=(name,), allow=(("devs", scopes),) if scopes else None),
        (PurgeNamespace if state.level >= 7 and command.digest[1] % 2 else DeleteNamespace)("other"),
        CreateToken(name, command.digest, (), confined=tuple((scope, "other") for scope in scopes)),
        CreateToken("ada", command.digest, scopes, command.ttl_ms, user="ada", user_groups=("devs",)),
        SetSecret("other", name, sealed := Ciphertext(bytes(8), bytes(12), command.digest)),
        ReencryptSecret("other", name, sealed, bytes(12)),
        DeleteSecret("other", name),
    )
    return (*of_teams, *[command] * 5)[command.digest[0] % 12] if state.level >= 6 else command


def _key(dice: Random, state: ClusterState) -> Command:
    namespace, key = dice.choice(("default", "other", "no good")), dice.choice(("k", "l", ""))
    if_revision = dice.choice((None, None, 0, state.index))
    if dice.random() < 0.4:
        return DeleteKey(namespace, key, if_revision)
    ttl_ms = dice.choice((0, 0, 0, 1_000, 5))
    if dice.random() < 0.3:
        return IncrKey(namespace, key, dice.choice((1, -7)), ttl_ms)
    return PutKey(namespace, key, dice.choice((dice.randbytes(3), b"12")), if_revision, ttl_ms)


def _lease(dice: Random, state: ClusterState) -> Command:
    known = dice.choice([*state.leases, 1]) if dice.random() < 0.9 else dice.randrange(999)
    return dice.choice((OpenClient("x", dice.choice((1_000, 1_000, 5))), CloseClient(known), ExpireLease(known)))


def _health(dice: Random, state: ClusterState) -> Command:
    """Return a health report. Usually its session is open, and its checks exist."""
    name, about = dice.choice(NODES), f"id-{dice.choice((*NODES, 'nobody'))}"
    member = state.members.get(f"id-{name}")
    uid = dice.choice([*state.listening.get(CHECKED, ()), "gone"])
    reports = tuple(
        HealthReport(uid, dice.choice(("port", "web", "other", TRIGGER_CHECK)), about, dice.random() < 0.5, "why")
        for _ in range(dice.randrange(3))
    )
    return ReportHealth(f"id-{name}", (member.session if member else 1) + dice.choice((0, 0, 0, 1)), reports)


def _hook(dice: Random, state: ClusterState, params: Params) -> Command:
    """Return a call of a webhook, or an upload of a part of its payload. Feature levels below 3 have no payloads."""
    key = f"default/{dice.choice((*JOBS, 'nobody'))}"
    if state.level < 3 or dice.random() < 0.2:
        return CallHook(key, params)
    upload = dice.choice([*state.payload_uploads, 0, 0, 1])
    if dice.random() < 0.3:
        return StagePayload(upload, dice.choice((0, 0, 0, 1)), dice.choice((b"ab", b"ab", b"cd", b"")))
    payload = Payload((b"ef",), "application/json", dice.choice(("push", "push", "no\0good")), "id-1", ("long",))
    return CallHook(key, params, payload, upload)


def _event(dice: Random, state: ClusterState) -> Command:
    params = dice.choice(((), (("day", "mon"),), (("no good", ""),)))
    if dice.random() < 0.5:
        return _hook(dice, state, params)
    return EmitEvent("default", dice.choice(("deployed", "deployed", "nothing", "no good")), params)


def _queue(dice: Random, state: ClusterState) -> Command:
    """Return a command for a queue. There are only a few queues, so that many commands find items."""
    namespace, name = dice.choice(("default",) * 9 + ("no good",)), dice.choice(("q", "q", "r", "q.dead", "q.dead", ""))
    token = dice.choice([*state.deliveries, 1]) if dice.random() < 0.9 else dice.randrange(999)
    delivery = state.deliveries.get(token)
    held = delivery.items if delivery is not None and dice.random() < 0.9 else (1,)
    some = tuple(dice.sample(held, dice.randrange(len(held) + 1)))
    client = dice.choice((0, 0, 0, *state.leases))
    put = PutItem(
        namespace,
        name,
        dice.randbytes(2),
        dice.random() < 0.5,
        dice.choice(("", "", "k", "l")),
        dice.randrange(3),
        dice.choice(("", "g", "h")),
        dice.choice((0, 0, 1_000, -1)),
    )
    settings = PutQueue(namespace, name, dice.choice((1_000, 5)), dice.choice((0, 1, 2)), dice.choice(("", "", "r")))
    item = (namespace, name, next(iter(state.items.get(f"{namespace}/{name}", ())), 0), put.key)
    call = replace(put, marks_duplicate=True, has_lasting_id=True, callee=put.group, has_one_run=bool(put.key))
    return dice.choice(
        (
            *[put] * 6,
            *[ReceiveItems(namespace, name, dice.choice((1, 1, 3, 0)), dice.choice((0, 0, 5_000, 5)), "x", client)] * 5,
            *[AckItems(token, some)] * 2,
            *[NackItems(token, some, dice.choice((0, 0, 1_000, -1)), "why", dice.random() < 0.3)] * 3,
            ExtendDelivery(token, dice.choice((2_000, 5))),
            dice.choice((settings, DeleteQueue(namespace, name), PurgeQueue(namespace, name))),
            ReplayItems(namespace, name, dice.choice((1, 9, 0))),
            *[TakeItem(dice.choice([*state.jobs, "gone"]))] * 3,
            *[CancelItem(*item), RescheduleItem(*item, put.delay_ms), call] * (state.level >= 5),
            *[MoveCalls(namespace, name, key) for key in list(state.job_uids)[:2]] * (state.level >= 6),
        )
    )


#: The usual kind and permits of each lock.
LOCKS = {"m": (LockKind.MUTEX, 1), "s": (LockKind.SEMAPHORE, 2), "r": (LockKind.RW, 1)}


def _acquire(dice: Random, state: ClusterState) -> Command:
    name = dice.choice(tuple(LOCKS))
    kind, permits = LOCKS[name if dice.random() < 0.95 else "s"]
    clients = [id_ for id_, lease in state.leases.items() if not lease.namespace]
    client = dice.choice((0, 0, *clients, 9))
    run_id, token = _token(dice, state) if dice.random() < 0.2 else ("", 0)
    member = state.members.get(f"id-{dice.choice(NODES)}")
    claim = Claim(
        owner=dice.choice("ABCDE"),
        ttl_ms=dice.choice((1_000, 1_000, 1_000, 0)),
        request=f"q{dice.randrange(40)}",
        shared=kind is LockKind.RW and dice.random() < 0.6,
        delay_ms=dice.choice((0, 0, 2_000)),
        client=client,
        run_id=run_id,
        attempt=token,
    )
    session = (member.info.id, member.session) if member else ("", 0)
    return AcquireLock("default", name, claim, dice.random() < 0.8, kind, permits, *session)


def _lock(dice: Random, state: ClusterState) -> Command:
    key = dice.choice([*state.locks, "default/m"])
    name = key.partition("/")[2]
    token = dice.choice([*state.lock_grants.get(key, {}), 1])
    waiters = state.lock_waiters.get(key, {})
    ids = [*waiters, *(grant.waiter for grant in state.lock_grants.get(key, {}).values()), 1]
    waiter = dice.choice(ids)
    served = waiters[waiter].served if waiter in waiters else dice.choice((waiter, 1))
    return dice.choice(
        (
            GrantLock("default", name),
            ReleaseLock("default", name, token),
            ReleaseLock("default", name, token),
            ForsakeLock("default", name, waiter, served, dice.random() < 0.5),
            ExpireLease(token),
        )
    )


def _restore(dice: Random, state: ClusterState) -> Command:
    """Return a command of a restore. No restore completes, because nothing decodes the parts here."""
    restore_id = dice.choice("rs") if state.stage is None or dice.random() < 0.1 else state.stage.restore_id
    stops = (EndRuns(restore_id), *[AbandonRestore(restore_id)] * 3)
    return dice.choice(
        (
            BeginRestore(restore_id, 3, 9, force=dice.random() < 0.9),
            StageSnapshot(restore_id, dice.choice((0, 1, 2, 2, 3)), dice.choice((b"abc", b"abc", b"abc", b""))),
            AdoptSnapshot(restore_id, 3, bytes(32), force=dice.random() < 0.9),
            dice.choice(stops),
            *[StopAwaitingWorkers(state.generation)] * (state.level >= 5),
            *_of_merged_history(state) * (state.level >= 6),
            *[StageSuccesses(restore_id, (("a 1 ", "a/1"),))] * (state.level >= 7),
        )
    )


def _of_merged_history(state: ClusterState) -> list[Command]:
    successes = [Success(f"{run.job_uid}/m1", run.slot_ms, run.origin) for run in list(state.runs.values())[:2]]
    return [RaiseGeneration(state.index % 3), RecordSuccesses((*successes, Success("gone/1", 1)))]


def _record(dice: Random, state: ClusterState) -> Command:
    """Report slots of a node: usually new ones, sometimes repeated ones or slots of other nodes."""
    uid = dice.choice(list(state.slices)) if state.slices and dice.random() < 0.9 else "gone"
    sharing = [name for share in state.slices[uid].shares for name in share.nodes] if uid in state.slices else []
    node = dice.choice(sharing) if sharing and dice.random() < 0.9 else dice.choice(NODES)
    recorded_ms = state.slices_through.get(uid, {}).get(node, 0)
    oldest = max(0, recorded_ms + 1 - dice.choice((0, 0, 0, 3_000)), state.now_ms - 20 * SECOND)
    recent = range(oldest, max(oldest, state.now_ms) + 1)
    slots = sorted(dice.sample(recent, min(len(recent), dice.choice((0, 1, 1, 2, 5)))))
    others = [through for through in state.slices_through.get(uid, {}).values() if through > recorded_ms]
    if others and dice.random() < 0.3:
        slots = [dice.choice(others)]  # two nodes report the same slot, because their assignments differed
    outcomes = (*RunState, *[RunState.SUCCEEDED, RunState.MISSED] * 4)
    entries = [SliceEntry(slot, dice.choice(outcomes), dice.choice(("why",) * 9 + ("",)), slot, slot) for slot in slots]
    through_ms = (slots[-1] if slots else recorded_ms) - dice.choice((0,) * 9 + (1,))
    return RecordSlices(node, uid, tuple(entries), through_ms)


def _arrange(dice: Random, state: ClusterState) -> Command:
    return ArrangeSlices(state.roster_revision - dice.choice((0, 0, 1)))


#: A function that is listed more often is chosen more often.
CHOICES: tuple[Callable[[Random, ClusterState], Command], ...] = (
    *[_open] * 8,
    *[_expire] * 3,
    _invite,
    *[_drain] * 2,
    *[_put] * 6,
    _apply,
    _stage_jobs,
    _adopt_jobs,
    _roll_back,
    *[_move] * 2,
    _named(DeleteJob),
    _named(PauseJob, ResumeJob, ResumeJob),
    *[_run] * 4,
    _named(FailBack),
    *[_cancel] * 2,
    *[_flow] * 2,
    *[_place] * 6,
    _pair,
    *[_fire] * 20,
    *[_started] * 8,
    *[_finished] * 12,
    *[_checkpoint] * 2,
    *[_ready] * 3,
    *[_contend] * 6,
    *[_key] * 3,
    _pool,
    _pause_all,
    _calendar,
    _access,
    _backfill,
    *[_lease] * 2,
    *[_health] * 6,
    *[_event] * 3,
    *[_queue] * 8,
    *[_acquire] * 6,
    *[_lock] * 6,
    _restore,
    *[_record] * 8,
    _arrange,
)
