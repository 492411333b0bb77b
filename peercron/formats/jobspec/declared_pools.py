"""Reads the pools that Python jobs declare. In the table of such a job, `pool` has the fields of `peercron.Pool`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from peercron.core.model.pools import format_rate
from peercron.core.model.resources import DeclaredPool
from peercron.errors import ConfigError, Problem
from peercron.formats.jobspec.parse import read_document


def split_pool(table: Mapping[str, Any]) -> tuple[dict[str, Any], DeclaredPool | None]:
    """Return the table as jobs.toml has it, and the pool that it declares. Raises ConfigError for an invalid pool."""
    if not isinstance(fields := table.get("pool"), dict):
        return dict(table), None
    pool = read_pool(fields)
    return {**table, "pool": pool.name}, pool


def read_pool(fields: Mapping[str, object]) -> DeclaredPool:
    """Return the pool with these fields. Raises ConfigError."""
    if fields.keys() - {"name", "size", "rate"}:
        raise ConfigError([Problem("pool", 'must be a name, or like peercron.Pool("api", 10, rate="14/s")')])
    entry = {key: value for key, value in fields.items() if value is not None}
    try:
        (pool,) = read_document({"version": 1, "pools": [entry]}).resources
    except ConfigError as error:
        problems = [Problem(each.path.replace("pools[0]", "pool"), each.message) for each in error.problems]
        raise ConfigError(problems) from None
    assert isinstance(pool, DeclaredPool), "the document has nothing else"
    return pool


def contradictions(tables: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return the jobs that declare one pool in different ways: "module:Class" -> the error."""
    versions: dict[str, dict[str, list[str]]] = {}
    for table in tables:
        with suppress(ConfigError):  # that job has an error of its own
            if (pool := split_pool(table)[1]) is not None:
                versions.setdefault(pool.name, {}).setdefault(limits_of(pool), []).append(str(table.get("class")))
    found: dict[str, str] = {}
    for name, jobs in versions.items():
        if len(jobs) > 1:
            both = ", but ".join(f"{limits} in {jobs[limits][0]}" for limits in list(jobs)[:2])
            reason = f"pool {name} has {both}: make one Pool, and give it to all its jobs"
            found |= {target: reason for targets in jobs.values() for target in targets}
    return found


def limits_of(pool: DeclaredPool) -> str:
    """Return the size and the rate in words. The owner of a pool stores this text, so it must never change."""
    return f"size {pool.size}" + (f" and rate {format_rate(pool.rate)}" if pool.rate else "")
