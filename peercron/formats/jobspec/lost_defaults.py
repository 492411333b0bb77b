"""Names the keys of [defaults] that a job loses, because its own table replaces the whole table of the defaults."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from peercron.core.model.jobs import Definition
from peercron.formats.jobspec.inner_tables import ParamTable, Table
from peercron.formats.jobspec.schema import DEFAULT_KEYS, JobTable, classes_in, fields_of
from peercron.formats.jobspec.spellings import respelled

#: Returns the definition of a job's table, or None if the table is invalid.
Reader = Callable[[dict[str, Any]], Definition | None]

#: The keys of [defaults] that have a table, and the type of that table. `checks` has a list of them.
_TABLES: Final = {
    key: kind
    for key in DEFAULT_KEYS
    for kind in classes_in(fields_of(JobTable)[key].kind)
    if issubclass(kind, Table) and key != "checks"
}
#: A job switches `retry` or `notify` off with one of these as the main key. The other keys then do not matter.
_OFF: Final[tuple[object, ...]] = (0, [], ())


class _Replaced(NamedTuple):
    """A table of a job, and the keys that only the table of the defaults has."""

    path: tuple[str, ...]
    own: dict[str, Any]
    missing: dict[str, Any]


def notes_on_lost_keys(
    own: Mapping[str, Any], defaults: Mapping[str, Any], completed: dict[str, Any], read: Reader
) -> Iterator[str]:
    """Yield a note for each table of a job that lacks keys of `defaults` which would change the job.

    `own` is the job as it is written, and `completed` has the defaults too.
    """
    replaced = [each for each in _replaced_tables(own, defaults) if each.missing]
    definition = read(completed) if replaced else None
    for path, table, missing in replaced if definition is not None else ():
        name, lost, last = ".".join(path), list[str](), definition
        for key, value in missing.items():
            # A key is left out if it contradicts the job's own keys, or if it has the built-in value.
            changed = read(_with_table(completed, path, table | {key: value}))
            if changed is not None and changed != last:
                table[key], last = value, changed
                lost.append(f"{name}.{key}")
        if lost:
            yield (
                f"{name}: the job's own table replaces that of [defaults], so the job lacks {', '.join(lost)}; "
                f"set {'them' if lost[1:] else 'it'} in the job too, to the same or another value"
            )


def _replaced_tables(own: Mapping[str, Any], defaults: Mapping[str, Any]) -> Iterator[_Replaced]:
    for key, kind in _TABLES.items():
        if key in own and key in defaults:
            field = fields_of(JobTable)[key]
            table, common = (respelled(key, each[key], field.kind, field.key) for each in (own, defaults))
            if isinstance(table, dict) and table and table.get(field.key.main_key) not in _OFF:
                yield _Replaced((key,), dict(table), _missing(kind, table, common))
    params, declared = own.get("params"), defaults.get("params")
    if not isinstance(params, dict) or not isinstance(declared, dict):
        return
    for name, table in params.items():  # `params` is merged, but not the table of one param
        if isinstance(table, dict) and table and name in declared:
            common = declared[name] if isinstance(declared[name], dict) else {"default": declared[name]}
            yield _Replaced(("params", name), dict(table), _missing(ParamTable, table, common))


def _missing(kind: type[Table], table: Mapping[str, Any], common: object) -> dict[str, Any]:
    """Return the keys that only `common` has, in the order of their fields: a key follows those that it needs."""
    given = common if isinstance(common, dict) else {}
    return {key: given[key] for key in fields_of(kind) if key in given and key not in table}


def _with_table(job: dict[str, Any], path: tuple[str, ...], table: dict[str, Any]) -> dict[str, Any]:
    return job | {path[0]: _with_table(job[path[0]], path[1:], table) if path[1:] else table}
