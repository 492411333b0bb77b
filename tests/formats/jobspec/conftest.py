"""Hypothesis strategies for valid job definitions."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import strategies as st

from peercron.core import limits
from peercron.core.model import health_checks as check
from peercron.core.model import jobs, policies, task_kinds
from peercron.core.model import triggers as model_triggers

NAMES = st.from_regex(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,12}", fullmatch=True)
TEXTS = st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0"), max_size=20)
WORDS = TEXTS.filter(str.strip)
KEYS = st.tuples(st.just("default") | NAMES, NAMES).map("/".join)
DURATIONS_MS = st.integers(0, limits.TIMEOUT_MS_MAX)
INSTANTS_MS = st.integers(0, 4_102_444_800_000)


def cron_triggers() -> st.SearchStrategy[model_triggers.CronTrigger]:
    return st.builds(
        model_triggers.CronTrigger,
        st.sampled_from(["0 2 * * *", "*/5 9-17 * * 1-5", "*/2 * * * * *", "H 3 * * *", "@hourly", "0 0 L * *"]),
        st.sampled_from(["UTC", "Europe/Berlin", "Australia/Lord_Howe"]),
        st.none() | st.sampled_from(model_triggers.DstGap),
        st.none() | st.sampled_from(model_triggers.DstOverlap),
    )


def triggers() -> st.SearchStrategy[jobs.Trigger]:
    every = st.builds(model_triggers.EveryTrigger, st.integers(limits.EVERY_MS_MIN, 10**10), INSTANTS_MS)
    at, manual = st.builds(model_triggers.AtTrigger, INSTANTS_MS), st.just(model_triggers.ManualTrigger())
    return st.one_of(cron_triggers(), every, at, manual, event_triggers())


def event_triggers() -> st.SearchStrategy[jobs.Trigger]:
    """Return a strategy for triggers that wait for a condition, a webhook, an event, a queue or a probe."""
    intervals = st.integers(limits.CHECK_INTERVAL_MS_MIN, limits.CHECK_INTERVAL_MS_MAX)
    streaks = st.integers(1, limits.CHECK_STREAK_MAX)
    probes = st.sampled_from(
        [
            check.FileProbe("/srv/in"),
            check.UrlProbe("https://example.org/health", (200,)),
            check.UrlProbe("http://127.0.0.1:1/"),
            check.EndpointProbe("db", 5432),
        ]
    )
    probed = st.builds(check.Check, st.just(check.TRIGGER_CHECK), probes, intervals, intervals, streaks, streaks)
    secrets = st.builds(
        task_kinds.EnvEntry,
        st.just("webhook_secret"),
        st.sampled_from(
            [task_kinds.SecretSource.FILE, task_kinds.SecretSource.ENV, task_kinds.SecretSource.CREDENTIAL]
        ),
        st.sampled_from(["/run/secrets/hook", "HOOK"]),
    )
    return st.one_of(
        st.builds(model_triggers.ConditionTrigger, st.sampled_from(['state("stock") < 10', "exists('ops/x')"])),
        st.builds(model_triggers.HookTrigger, st.none() | secrets),
        st.builds(model_triggers.EventTrigger, NAMES, NAMES),
        st.builds(model_triggers.QueueTrigger, NAMES, NAMES),
        st.builds(model_triggers.ProbeTrigger, probed, st.booleans()),
    )


def environments() -> st.SearchStrategy[tuple[task_kinds.EnvEntry, ...]]:
    names = st.from_regex(r"[A-Za-z_][A-Za-z0-9_]{0,8}", fullmatch=True).filter(lambda n: not n.startswith("PEERCRON_"))
    stored = task_kinds.SecretSource.SECRET
    others = [source for source in task_kinds.SecretSource if source is not stored]
    values = st.tuples(st.sampled_from(others), TEXTS.filter(bool)) | st.tuples(st.just(stored), names)
    literal_empty = st.just((task_kinds.SecretSource.LITERAL, ""))
    tables = st.dictionaries(names, values | literal_empty, max_size=4)
    return tables.map(lambda table: tuple(task_kinds.EnvEntry(name, *table[name]) for name in sorted(table)))


def command_tasks() -> st.SearchStrategy[task_kinds.CommandTask]:
    argv = st.tuples(WORDS, st.lists(TEXTS, max_size=3)).map(lambda parts: (parts[0], *parts[1]))
    cwd = st.just("") | TEXTS.map(lambda text: "/" + text)
    memory = st.just(0) | st.integers(0, limits.MEMORY_BYTES_MAX)
    rest = (environments(), cwd, TEXTS, memory, st.sampled_from(task_kinds.Background))
    return st.builds(task_kinds.CommandTask, argv, st.just(""), *rest) | st.builds(
        task_kinds.CommandTask, st.just(()), WORDS.filter(lambda line: "#!" not in line), *rest
    )


def container_tasks() -> st.SearchStrategy[task_kinds.CommandTask]:
    container = st.builds(
        task_kinds.Container,
        image=st.sampled_from(["app", "registry.example:5000/team/app:1.2", "app@sha256:" + "0" * 64]),
        command=st.lists(TEXTS, max_size=3).map(tuple),
        entrypoint=TEXTS,
        mounts=st.lists(st.sampled_from(["/srv/a b:/a", "cache:/cache:ro,z"]), max_size=2).map(tuple),
        network=st.sampled_from(["", "none", "container:db"]),
        user=st.sampled_from(["", "app", "1000:1000"]),
        workdir=st.sampled_from(["", "/work"]),
        init=st.booleans(),
        pull=st.sampled_from(task_kinds.Pull),
        engine=st.sampled_from(task_kinds.Engine),
    )
    memory = st.sampled_from([0, 1 << 29])
    return st.builds(task_kinds.CommandTask, env=environments(), memory_max_bytes=memory, container=container)


def class_tasks() -> st.SearchStrategy[task_kinds.ClassTask]:
    target = st.from_regex(r"[a-z]{1,4}(\.[a-z_]{1,4})?:[A-Z][a-z]{0,4}", fullmatch=True)
    cwd = st.just("") | TEXTS.map(lambda text: "/" + text)
    return st.builds(task_kinds.ClassTask, target, environments(), cwd, st.integers(0, limits.MEMORY_BYTES_MAX))


def tcp_tasks() -> st.SearchStrategy[task_kinds.TcpTask]:
    texts = TEXTS.map(str.encode)
    return st.builds(
        task_kinds.TcpTask, st.sampled_from(["db", "::1", "10.0.0.1"]), st.integers(1, 65_535), texts, texts
    )


def http_tasks() -> st.SearchStrategy[task_kinds.HttpTask]:
    values = st.text(st.characters(codec="ascii", exclude_categories=["Cc"]), max_size=8)
    headers = st.dictionaries(st.from_regex(r"[a-z][a-z-]{0,8}", fullmatch=True), values, max_size=3)
    return st.builds(
        task_kinds.HttpTask,
        st.sampled_from(["GET", "POST", "PUT"]),
        st.sampled_from(["http://127.0.0.1:8400/readyz", "https://example.org/a?b=c#d", "http://[::1]/"]),
        headers.map(lambda table: tuple(table.items())),
        st.binary(max_size=20),
        st.lists(st.integers(100, 599), max_size=3).map(tuple),
        values,
        st.sampled_from(["", "null", '{"a":[1,true]}']),
        st.sampled_from(["", "/etc/ssl/ca.pem"]),
    )


def in_slices(plain: jobs.Definition) -> st.SearchStrategy[jobs.Definition]:
    """Return a strategy for variants of the job `plain` in mode slice.

    With on_absent = skip, the job runs without a quorum, and fewer policies are allowed.
    """
    lengths = st.integers(limits.SLICE_MS_MIN, limits.SLICE_MS_MAX)
    mode = {
        "mode": jobs.Mode.SLICE,
        "failback": jobs.Failback.AUTO,
        "failback_after_ms": 60_000,
        "pool": "",
        "lock": "",
    }
    mode |= {"queue": "", "concurrency": policies.Concurrency()}
    base = replace(plain, **mode)
    filled = st.builds(replace, st.just(base), slice_ms=lengths, on_absent=st.just(jobs.OnAbsent.FILL))
    overlaps = st.sampled_from([jobs.Overlap.FORBID, jobs.Overlap.ALLOW])
    fields = {"on_absent": st.just(jobs.OnAbsent.SKIP), "retry": st.just(policies.Retry()), "jitter_ms": st.just(0)}
    fields["flow"] = st.just(policies.SIDE_BY_SIDE)
    if not isinstance(plain.trigger, model_triggers.TIMED):
        return filled
    return filled | filled.flatmap(lambda each: st.builds(replace, st.just(each), overlap=overlaps, **fields))


def checks() -> st.SearchStrategy[tuple[check.Check, ...]]:
    probes = st.sampled_from(
        [
            check.ProcessProbe(pid_file="/run/x.pid"),
            check.ProcessProbe(name="nginx"),
            check.CommandProbe(("pg_isready", "-q")),
            check.UrlProbe("http://127.0.0.1:8080/health", (200, 204)),
            check.EndpointProbe("db", 5432),
            check.EndpointProbe("::1", 80),
            check.EndpointProbe("", 80),
        ]
    )
    intervals = st.integers(limits.CHECK_INTERVAL_MS_MIN, limits.CHECK_INTERVAL_MS_MAX)
    streaks = st.integers(1, limits.CHECK_STREAK_MAX)
    any_check = st.builds(check.Check, NAMES, probes, intervals, intervals, streaks, streaks)
    by_peers = st.builds(check.Check, NAMES, st.just(check.EndpointProbe("", 1)), observers=st.integers(0, 5))
    return st.lists(any_check | by_peers, max_size=3, unique_by=lambda each: each.name).map(tuple)


def definitions() -> st.SearchStrategy[jobs.Definition]:
    plain = plain_definitions()
    return plain | plain.flatmap(in_slices)


def plain_definitions() -> st.SearchStrategy[jobs.Definition]:
    return st.builds(
        _definition,
        modes(),
        name=NAMES,
        trigger=triggers(),
        task=command_tasks() | http_tasks() | container_tasks() | tcp_tasks() | class_tasks(),
        namespace=st.just("default") | NAMES,
        owner=st.sampled_from(["", "ops/jobs.git", "me"]),
        nodes=st.lists(NAMES, unique=True, max_size=3).map(tuple),
        overlap=st.sampled_from(jobs.Overlap),
        guarantee=st.sampled_from(jobs.Guarantee),
        misfire=st.builds(
            jobs.Misfire,
            st.sampled_from(policies.MisfirePolicy),
            DURATIONS_MS,
            st.integers(1, limits.MISFIRE_REPLAY_MAX),
        ),
        timeout_ms=DURATIONS_MS,
        kill_grace_ms=DURATIONS_MS,
        on_disconnect=st.sampled_from(jobs.OnDisconnect),
        retry=retries(),
        pool=st.just("") | NAMES,
        lock=st.just("") | st.tuples(NAMES, NAMES).map("/".join),
        after=st.lists(KEYS, unique=True, max_size=2).map(tuple),
        jitter_ms=st.just(0) | st.integers(0, limits.JITTER_MS_MAX),
        flow=st.builds(policies.FlowPolicy, st.none() | st.sampled_from(jobs.Overlap), st.just(0) | DURATIONS_MS),
        checks=checks(),
        queue=st.just("") | KEYS,
        params=st.dictionaries(st.sampled_from(["day", "full", "n_1"]), st.sampled_from(["", "mon", "ä b"])).map(
            lambda table: tuple(table.items())
        ),
        processes_max=st.just(0) | st.integers(1, limits.PROCESSES_MAX_MAX),
    ).map(lambda row: _without_idle_keys(_without_contradictions(row)))


def _without_contradictions(row: jobs.Definition) -> jobs.Definition:
    """Reset fields that other fields do not allow, such as the retries of an at-most-once job."""
    row = replace(row, retry=policies.Retry()) if row.guarantee is jobs.Guarantee.AT_MOST_ONCE else row
    row = row if isinstance(row.task, task_kinds.CommandTask | task_kinds.ClassTask) else replace(row, processes_max=0)
    row = row if isinstance(row.trigger, model_triggers.TIMED) else replace(row, jitter_ms=0)
    if row.mode is jobs.Mode.QUEUE:
        row = replace(row, queue=row.queue or "default/q", concurrency=replace(row.concurrency, per_node=1))
        row = replace(row, guarantee=jobs.Guarantee.AT_LEAST_ONCE)
        trigger = (
            model_triggers.ManualTrigger() if isinstance(row.trigger, model_triggers.QueueTrigger) else row.trigger
        )
        after = row.after if isinstance(trigger, model_triggers.ManualTrigger) else ()
        return replace(
            row, trigger=trigger, after=after, require=row.require if after else policies.Require.ALL_SUCCEEDED
        )
    if row.mode is not jobs.Mode.SINGLE or row.after or not row.concurrency.per_node:
        row = replace(row, queue="")
    if isinstance(row.trigger, model_triggers.ManualTrigger):
        return row
    return replace(row, after=(), require=policies.Require.ALL_SUCCEEDED, queue="")


def _without_idle_keys(row: jobs.Definition) -> jobs.Definition:
    """Reset the fields that the reader refuses, because they would have no effect."""
    misfire = row.misfire if isinstance(row.trigger, model_triggers.TIMED) else jobs.Misfire()
    is_all = misfire.policy is policies.MisfirePolicy.ALL
    row = replace(row, misfire=misfire if is_all else replace(misfire, max=jobs.Misfire().max))
    row = row if row.failback is jobs.Failback.AUTO else replace(row, failback_after_ms=60_000)
    return replace(row, flow=policies.SIDE_BY_SIDE) if len(row.after) == 1 else row


def retries() -> st.SearchStrategy[policies.Retry]:
    pauses = st.tuples(DURATIONS_MS, DURATIONS_MS).map(sorted)
    return st.builds(
        lambda most, backoff, pauses_ms, jitter, on: policies.Retry(most, backoff, *pauses_ms, jitter, on),
        st.integers(0, limits.RETRIES_MAX),
        st.sampled_from(policies.Backoff),
        pauses,
        st.booleans(),
        st.sampled_from(policies.RetryOn),
    )


def _definition(mode: dict[str, Any], **more: Any) -> jobs.Definition:
    return jobs.Definition(**more, **mode)


def modes() -> st.SearchStrategy[dict[str, Any]]:
    """Return a strategy for the modes except slice. Mode standby comes with its settings for failback."""
    standby = {"failback": st.sampled_from(jobs.Failback), "failback_after_ms": DURATIONS_MS}
    own = {jobs.Mode.STANDBY: standby}
    return st.one_of(
        [
            st.fixed_dictionaries({"mode": st.just(mode), **own.get(mode, {})})
            for mode in jobs.Mode
            if mode is not jobs.Mode.SLICE
        ]
    )


@pytest.fixture(scope="session")
def any_definitions() -> st.SearchStrategy[list[tuple[jobs.Definition, bool]]]:
    """Return a strategy for lists of (definition, paused) with unique keys."""
    pairs = st.tuples(definitions(), st.booleans())
    return st.lists(pairs, max_size=4, unique_by=lambda pair: (pair[0].namespace, pair[0].name))
