"""Validation of job definitions.

Each problem is returned as a reason code. The message for the code begins with the invalid key of jobs.toml.

Cron expressions and time zones are only checked for their length here. Whether they are valid depends on the time zone
data of the machine, and members with different data would get different results. So the schedule is fully checked
(`core.schedule.slots.check`) only by the node that receives the definition from a client.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator

from peercron.core import rules
from peercron.core.expressions.node_filter import filter_problem
from peercron.core.limits import (
    AFTER_MAX,
    ATTEMPT_OUTPUT_BYTES_MAX,
    ATTEMPT_OUTPUT_BYTES_MIN,
    CALL_RETRIES_MAX,
    CHANNEL_TARGET_LENGTH_MAX,
    CHANNELS_MAX,
    DESCRIPTION_LENGTH_MAX,
    EVERY_MS_MIN,
    EXIT_CODE_MAX,
    EXPRESSION_LENGTH_MAX,
    EXPRESSIONS_PER_JOB_MAX,
    FAILURES_ALLOWED_MAX,
    GROUPS_PER_JOB_MAX,
    INSTANT_MS_MAX,
    JITTER_MS_MAX,
    KEEP_MS_MIN,
    KEEP_OUTPUT_BYTES_MIN,
    KEEP_RESULT_MS_MAX,
    LEDGER_KEPT_PER_JOB,
    LIVE_RUNS_PER_JOB_MAX,
    LOCK_PREFIX_LENGTH_MAX,
    LOST_AFTER_MS_MAX,
    MEMBERS_MAX,
    MEMORY_BYTES_MAX,
    MISFIRE_REPLAY_MAX,
    NAME_LENGTH_MAX,
    OWNER_LENGTH_MAX,
    PRIORITY_MAX,
    PROCESSES_MAX_MAX,
    RETRIES_MAX,
    SCHEDULE_DATE_MS_MAX,
    SHARDS_MAX,
    SLICE_MS_MAX,
    SLICE_MS_MIN,
    TAGS_MAX,
    TIMEOUT_MS_MAX,
    URL_LENGTH_MAX,
)
from peercron.core.model.health_checks import FileProbe
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import SIDE_BY_SIDE, Guarantee, Keep, Mode, OnAbsent, Overlap, Quorum, Require
from peercron.core.model.secrets import secrets_of_job
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger, Trigger, dates_of
from peercron.core.names import is_valid_job_name, is_valid_name
from peercron.core.portable_text import is_printable, quoted
from peercron.core.queries.queues.item_runs import flaw_of_queue
from peercron.core.reasons import coded
from peercron.core.schedule.calendars import flaw_of_calendars
from peercron.core.validation.application_jobs import flaw_of_application_job
from peercron.core.validation.for_each import flaw_of_for_each
from peercron.core.validation.health_checks import flaw_of_checks
from peercron.core.validation.params import flaw_of_declarations
from peercron.core.validation.task_kinds import flaw_of_reference, flaw_of_task
from peercron.core.validation.unscheduled_triggers import flaw_of_event_trigger

#: Overlap policies that a node can apply without the cluster.
_OVERLAPS_WITHOUT_QUORUM = (Overlap.FORBID, Overlap.ALLOW)


def flaw(definition: Definition, level: int = rules.NEWEST) -> str:
    """Return the first problem with the definition as a reason code, or an empty text.

    `level` is the feature level of the cluster.

    >>> from peercron.core.reasons import words
    >>> words(flaw(Definition("a", EveryTrigger(5), CommandTask(("true",)))))
    'every: must be at least 100 ms, not 5 ms'
    """
    return (
        _flaw_of_names(definition, level)
        or _flaw_of_trigger(definition.trigger, level)
        or _flaw_of_dates(definition.trigger)
        or flaw_of_task(definition.task, level)
        or flaw_of_application_job(definition)
        or _flaw_of_together_on(definition)
        or _flaw_of_workers(definition)
        or flaw_of_for_each(definition)
        or _flaw_of_policies(definition, level)
        or _flaw_of_slices(definition)
        or ("" if all(map(is_valid_name, secrets_of_job(definition))) else coded("invalid_secret_name"))
    )


def _flaw_of_names(definition: Definition, level: int) -> str:
    if not is_valid_job_name(definition.name, level):
        return _invalid_name("name", definition.name)
    if not is_valid_name(definition.namespace):
        return _invalid_name("namespace", definition.namespace)
    if len(definition.description) > DESCRIPTION_LENGTH_MAX:
        return coded("chars_max", "description", DESCRIPTION_LENGTH_MAX)
    tags = definition.tags
    if len(tags) > TAGS_MAX or not all(0 < len(tag) <= NAME_LENGTH_MAX and is_printable(tag, level) for tag in tags):
        return coded("invalid_tags", TAGS_MAX, NAME_LENGTH_MAX)
    if len(definition.owner) > OWNER_LENGTH_MAX or not is_printable(definition.owner, level):
        return coded("printable_max", "owner", OWNER_LENGTH_MAX)
    if len(definition.nodes) > MEMBERS_MAX:
        return coded("too_many_nodes", len(definition.nodes), MEMBERS_MAX)
    if len(set(definition.nodes)) < len(definition.nodes):
        return coded("repeated_node")
    invalid = next((node for node in definition.nodes if not is_valid_name(node)), None)
    return "" if invalid is None else _invalid_name("nodes", invalid)


def _invalid_name(key: str, name: str) -> str:
    return coded("invalid_name", key, NAME_LENGTH_MAX, name[:NAME_LENGTH_MAX])


def _flaw_of_trigger(trigger: Trigger, level: int) -> str:
    if isinstance(trigger, EveryTrigger | AtTrigger) and not 0 < len(trigger.timezone) <= NAME_LENGTH_MAX:
        return coded("invalid_timezone")
    match trigger:
        case CronTrigger():
            if len(trigger.expressions) > EXPRESSIONS_PER_JOB_MAX:
                return coded("too_many_expressions", EXPRESSIONS_PER_JOB_MAX)
            if not all(0 < len(text) <= EXPRESSION_LENGTH_MAX for text in trigger.expressions):
                return coded("chars_range", "schedule", 1, EXPRESSION_LENGTH_MAX)
            return "" if 0 < len(trigger.timezone) <= NAME_LENGTH_MAX else coded("invalid_timezone")
        case EveryTrigger():
            if trigger.every_ms < EVERY_MS_MIN:
                return coded("every_too_short", trigger.every_ms, EVERY_MS_MIN)
            if trigger.every_ms > INSTANT_MS_MAX or not 0 <= trigger.anchor_ms <= INSTANT_MS_MAX:
                return coded("every_range")
            return ""
        case AtTrigger():
            return "" if 0 <= trigger.at_ms <= INSTANT_MS_MAX else coded("at_range")
        case _:
            return flaw_of_event_trigger(trigger, level)


def _flaw_of_dates(trigger: Trigger) -> str:
    first_ms, last_ms = dates_of(trigger)
    if not (0 <= first_ms <= SCHEDULE_DATE_MS_MAX and 0 <= last_ms <= SCHEDULE_DATE_MS_MAX):
        return coded("dates_range")
    return coded("dates_order") if 0 < last_ms < first_ms else ""


def _flaw_of_exit_codes(definition: Definition) -> str:
    given = definition.exit_codes
    codes = (*given.success, *given.retry, *given.no_retry)
    if codes and not isinstance(definition.task, CommandTask | ClassTask):
        return coded("allowed_only_with", "exit_codes", "command, shell, container or class")
    if len(set(codes)) < len(codes) or not all(1 <= code <= EXIT_CODE_MAX for code in codes):
        return coded("exit_codes_range", EXIT_CODE_MAX)
    return coded("exit_codes_both") if given.retry and given.no_retry else ""


def _flaw_of_policies(definition: Definition, level: int) -> str:
    misfire = definition.misfire
    if not 0 <= definition.timeout_ms <= TIMEOUT_MS_MAX:
        return coded("ms_range_or_none", "timeout", TIMEOUT_MS_MAX)
    if not 0 <= definition.kill_grace_ms <= TIMEOUT_MS_MAX:
        return coded("ms_range", "kill_grace", 0, TIMEOUT_MS_MAX)
    if not 0 <= definition.failback_after_ms <= TIMEOUT_MS_MAX:
        return coded("ms_range", "failback_after", 0, TIMEOUT_MS_MAX)
    if not 0 <= (definition.lost_after_ms or 0) <= LOST_AFTER_MS_MAX:
        return coded("ms_range", "lost_after", 0, LOST_AFTER_MS_MAX)
    if not 0 <= (definition.keep_result_ms or 0) <= KEEP_RESULT_MS_MAX:
        return coded("ms_range", "keep_result", 0, KEEP_RESULT_MS_MAX)
    if not 0 <= definition.processes_max <= PROCESSES_MAX_MAX:
        return coded("processes_max_range", PROCESSES_MAX_MAX)
    if definition.processes_max and not isinstance(definition.task, CommandTask | ClassTask):
        return coded("allowed_only_with", "processes_max", "command, shell or class")
    if flaw := _flaw_of_nodes(definition) or _flaw_of_budget(definition) or _flaw_of_shards(definition):
        return flaw
    if not 0 <= misfire.window_ms <= INSTANT_MS_MAX:
        return coded("misfire_window_range")
    if not 1 <= misfire.max <= MISFIRE_REPLAY_MAX:
        return coded("number_range", "misfire.max", 1, MISFIRE_REPLAY_MAX)
    if not 0 <= definition.flow.within_ms <= INSTANT_MS_MAX:
        return coded("ms_range_or_none", "flow.within", INSTANT_MS_MAX)
    if not 0 <= definition.jitter_ms <= JITTER_MS_MAX:
        return coded("ms_range_or_none", "jitter", JITTER_MS_MAX)
    return (
        flaw_of_declarations(definition, level)
        or _flaw_of_alerts(definition, level)
        or _flaw_of_keep(definition.keep)
        or _flaw_of_dependencies(definition, level)
        or flaw_of_queue(definition, level)
        or flaw_of_calendars(definition)
        or _flaw_of_concurrency(definition)
        or _flaw_of_priority(definition)
        or _flaw_of_lock_per(definition)
        or _flaw_of_retry(definition, level)
        or _flaw_of_exit_codes(definition)
        or flaw_of_checks(definition.checks, level)
    )


def _flaw_of_alerts(definition: Definition, level: int) -> str:
    for key, text in (("mailto", definition.mailto), ("mailfrom", definition.mailfrom)):
        if len(text) > CHANNEL_TARGET_LENGTH_MAX or not is_printable(text, level):
            return coded("printable_max", key, CHANNEL_TARGET_LENGTH_MAX)
    notify = definition.notify
    if len(notify.to) > CHANNELS_MAX or not all(map(is_valid_name, notify.to)):
        return coded("invalid_channels", CHANNELS_MAX, NAME_LENGTH_MAX)
    if not 1 <= notify.after <= LEDGER_KEPT_PER_JOB:
        return coded("number_range", "notify.after", 1, LEDGER_KEPT_PER_JOB)
    expect = definition.expect
    for key, duration_ms in (
        ("notify.remind", notify.remind_ms),
        ("expect.start", expect.start_ms),
        ("expect.end", expect.end_ms),
        ("expect.success", expect.success_ms),
    ):
        if not 0 <= duration_ms <= INSTANT_MS_MAX:
            return coded("ms_range_or_none", key, INSTANT_MS_MAX)
    ping = definition.ping
    if ping and not (
        ping.startswith(("http://", "https://")) and len(ping) <= URL_LENGTH_MAX and is_printable(ping, level)
    ):
        return coded("invalid_url", "ping", URL_LENGTH_MAX)
    if ping and definition.ping_reference is not None:
        return coded("invalid_reference", "ping")
    also = definition.ping_also
    if len(set(also)) < len(also) or (also and not ping and definition.ping_reference is None):
        return coded("invalid_ping_also")
    return flaw_of_reference("ping", definition.ping_reference, level)


def _flaw_of_keep(keep: Keep) -> str:
    for key, value, lowest, highest in (
        ("keep.history", keep.history_ms, KEEP_MS_MIN, INSTANT_MS_MAX),
        ("keep.output", keep.output_ms, KEEP_MS_MIN, INSTANT_MS_MAX),
        ("keep.output_max", keep.output_bytes_max, KEEP_OUTPUT_BYTES_MIN, MEMORY_BYTES_MAX),
        ("keep.attempt_output_max", keep.attempt_output_bytes_max, ATTEMPT_OUTPUT_BYTES_MIN, ATTEMPT_OUTPUT_BYTES_MAX),
    ):
        if value and not lowest <= value <= highest:
            return coded("keep_range", key, lowest, highest)
    return ""


def _flaw_of_concurrency(definition: Definition) -> str:
    per_node, per_job = definition.concurrency.per_node, definition.concurrency.per_job
    if not (0 <= per_node <= LIVE_RUNS_PER_JOB_MAX and 0 <= per_job <= LIVE_RUNS_PER_JOB_MAX):
        return coded("concurrency_range", LIVE_RUNS_PER_JOB_MAX)
    if per_node and definition.mode in {Mode.STANDBY, Mode.TURNS}:
        return coded("per_node_with_mode", definition.mode.value)
    if definition.pool and not is_valid_name(definition.pool):
        return _invalid_name("pool", definition.pool)
    if definition.lock and not all(
        map(is_valid_name, (definition.lock.partition("/")[0], definition.lock.partition("/")[2]))
    ):
        return coded("invalid_lock_name", definition.lock[:NAME_LENGTH_MAX])
    return ""


def _flaw_of_priority(definition: Definition) -> str:
    if not definition.priority:
        return ""
    if definition.mode is Mode.SLICE:
        return coded("not_in_slices", "priority")
    if abs(definition.priority) > PRIORITY_MAX:
        return coded("number_range", "priority", -PRIORITY_MAX, PRIORITY_MAX)
    return "" if definition.pool else coded("allowed_only_with", "priority", "pool")


def _flaw_of_lock_per(definition: Definition) -> str:
    name = definition.lock_per
    if not name:
        return ""
    if not definition.lock:
        return coded("allowed_only_with", "lock_per", "lock")
    if len(definition.lock.partition("/")[2]) > LOCK_PREFIX_LENGTH_MAX:
        return coded("lock_per_long_name", LOCK_PREFIX_LENGTH_MAX)
    required = [each.name for each in definition.declared_params if each.required]
    of_element = [definition.for_each.param] if definition.for_each else []
    if name in (*dict(definition.params), *required, *of_element):
        return ""
    return coded("lock_per_unset", quoted(name[:NAME_LENGTH_MAX], rules.NEWEST))


def _flaw_of_dependencies(definition: Definition, level: int) -> str:
    after = definition.after
    if not after:
        return "" if definition.require is Require.ALL_SUCCEEDED else coded("allowed_only_with", "require", "after")
    if not isinstance(definition.trigger, ManualTrigger):
        return coded("after_with_trigger")
    if len(after) > AFTER_MAX or len(set(after)) < len(after):
        return coded("after_max", AFTER_MAX)
    invalid = next((key for key in after if not _is_job_key(key, level)), None)
    return "" if invalid is None else coded("invalid_after", invalid[: 2 * NAME_LENGTH_MAX])


def _is_job_key(key: str, level: int) -> bool:
    namespace, _, name = key.partition("/")
    return is_valid_name(namespace) and is_valid_job_name(name, level)


def _flaw_of_retry(definition: Definition, level: int) -> str:
    retry = definition.retry
    takes_calls = isinstance(definition.task, ClassTask) and definition.queue and definition.mode is not Mode.QUEUE
    most = CALL_RETRIES_MAX if takes_calls and level in rules.CALL_RETRIES else RETRIES_MAX
    if not 0 <= retry.max <= most:
        return coded("retry_max_range", most)
    if not 0 <= retry.base_ms <= retry.cap_ms <= TIMEOUT_MS_MAX:
        return coded("retry_delay_range", TIMEOUT_MS_MAX)
    if retry.max and definition.guarantee is Guarantee.AT_MOST_ONCE:
        return coded("retry_at_most_once")
    return ""


def _flaw_of_slices(definition: Definition) -> str:
    if definition.mode is not Mode.SLICE:
        if definition.slice_ms:
            return coded("allowed_only_with", "slice", "mode slice")
        return "" if definition.on_absent is OnAbsent.SKIP else coded("allowed_only_with", "on_absent", "mode slice")
    if not SLICE_MS_MIN <= definition.slice_ms <= SLICE_MS_MAX:
        return coded("slice_range", SLICE_MS_MIN, SLICE_MS_MAX, definition.slice_ms)
    if definition.lock:
        return coded("lock_in_slices")
    return _flaw_without_quorum(definition) if definition.on_absent is OnAbsent.SKIP else ""


def _flaw_without_quorum(definition: Definition) -> str:
    """Check a job in mode slice with on_absent = skip. Such a job runs without a leader.

    Returns a reason code for the first setting that needs a leader, or an empty text if there is none.
    """
    if not isinstance(definition.trigger, CronTrigger | EveryTrigger | AtTrigger):
        return coded("slice_trigger")
    if definition.overlap not in _OVERLAPS_WITHOUT_QUORUM:
        return coded("slice_overlap", definition.overlap.value)
    if definition.retry.max:
        return coded("slice_retry")
    if definition.concurrency.per_node or definition.concurrency.per_job or definition.pool:
        return coded("slice_concurrency")
    if definition.jitter_ms:
        return coded("slice_jitter")
    if definition.flow != SIDE_BY_SIDE:
        return coded("slice_flow")
    return ""


def _flaw_of_budget(definition: Definition) -> str:
    budget = definition.max_failures
    if budget is None:
        return ""
    if definition.mode is not Mode.PARALLEL:
        return coded("allowed_only_with", "max_failures", "mode parallel")
    if not 0 <= budget.value <= (100 if budget.percent else FAILURES_ALLOWED_MAX):
        return coded("max_failures_range", FAILURES_ALLOWED_MAX)
    if definition.sync or definition.quorum is not Quorum.ALL:
        return coded("max_failures_with", "sync" if definition.sync else "quorum")
    return ""


def _flaw_of_shards(definition: Definition) -> str:
    if not definition.shards:
        return ""
    if definition.mode is not Mode.PARALLEL:
        return coded("allowed_only_with", "shards", "mode parallel")
    if not 1 <= definition.shards <= SHARDS_MAX:
        return coded("number_range", "shards", 1, SHARDS_MAX)
    if definition.count or definition.order or definition.sync:
        return coded("shards_with", "count" if definition.count else "order" if definition.order else "sync")
    if definition.queue or definition.overlap is Overlap.ALLOW:
        return coded("shards_side_by_side", "queue" if definition.queue else 'overlap = "allow"')
    return ""


def _flaw_of_together_on(definition: Definition) -> str:
    if not definition.together_on:
        return ""
    if not is_valid_name(definition.together_on):
        return _invalid_name("together_on", definition.together_on)
    if definition.mode is not Mode.STANDBY:
        return coded("allowed_only_with", "together_on", "mode standby, which it implies")
    watches_file = any(isinstance(check.probe, FileProbe) for check in definition.watched)
    return (
        coded("together_with", "checks" if definition.checks else "on.file")
        if definition.checks or watches_file
        else ""
    )


def _flaw_of_workers(definition: Definition) -> str:
    groups, mode = definition.workers, definition.mode
    if not groups:
        return ""
    if len(groups) > GROUPS_PER_JOB_MAX or len(set(groups)) < len(groups):
        return coded("invalid_workers", GROUPS_PER_JOB_MAX)
    if (invalid := next((group for group in groups if not is_valid_name(group)), None)) is not None:
        return _invalid_name("workers", invalid)
    if mode in {Mode.SLICE, Mode.CONTEND}:
        return coded("workers_with_slice" if mode is Mode.SLICE else "workers_with_contend")
    if definition.sync:
        return coded("workers_with_sync")
    if mode in {Mode.TURNS, Mode.STANDBY} and not (definition.nodes or definition.together_on):
        return coded("workers_need_nodes", mode.value, MEMBERS_MAX)
    by_peers = next((check for check in definition.checks if check.by_peers), None)
    return "" if by_peers is None else coded("workers_with_peer_check", by_peers.name[:NAME_LENGTH_MAX])


def _flaw_of_nodes(definition: Definition) -> str:
    """Check the fields that choose the nodes of a run."""
    if definition.where and (flaw := filter_problem(definition.where)):
        return coded("labelled", "where", flaw)
    if not 0 <= definition.count <= MEMBERS_MAX:
        return coded("node_count_range", MEMBERS_MAX)
    if len(definition.order) > MEMBERS_MAX or len(set(definition.order)) < len(definition.order):
        return coded("order_max", MEMBERS_MAX)
    others = [name for name in definition.order if definition.nodes and name not in definition.nodes]
    if others:
        return coded("order_not_in_nodes", others[0])
    if not all(map(is_valid_name, definition.order)):
        return coded("invalid_order")
    if definition.order and (definition.sync or definition.count):
        return coded("order_with_sync")
    if definition.lock and definition.sync:
        return coded("lock_with_sync")
    return ""


# Checks the former names (`moved_from`) in a file of jobs against each other. No state is needed for that.


def flaws_of_moves(keys: Container[str], moves: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Yield the key of each job whose `moved_from` is invalid, with the reason. `keys` are the jobs of the file.

    A former name must be free, as in Terraform. Otherwise each `apply` would move a job again, as in a swap.
    """
    successors: dict[str, str] = {}
    for old, new in moves:
        if old in keys:
            yield new, coded("moved_from_in_use", old)
        elif successors.setdefault(old, new) != new:
            yield new, coded("moved_from_twice", successors[old], old)
