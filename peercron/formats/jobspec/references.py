"""References to secrets, such as {file = "/run/secrets/token", prefix = "Bearer "}."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from peercron.core.model.task_kinds import Reference, SecretSource
from peercron.core.names import is_valid_name
from peercron.core.portable_text import is_printable
from peercron.core.row_copies import replace
from peercron.formats.jobspec.inner_tables import HttpTable
from peercron.formats.jobspec.params import with_declarations_apart
from peercron.formats.jobspec.problems import AddProblem

SOURCES = ("file", "env", "credential", "secret")
FORMS = "one of {file = …}, {env = …}, {credential = …} and {secret = …}"
SECRET_NAME = (
    """must be a name like "dsn", of ASCII letters, digits, '.', '_' and '-', and without a namespace: """
    "a job can use only the secrets of its own"
)


def parse_reference(
    key: str, value: object, add_problem: AddProblem, options: Collection[str] = ("prefix",)
) -> Reference | None:
    """Return the reference that a table describes, or None if it is invalid.

    `options` says which further keys, such as `prefix`, the table may have. No message quotes a value, because a user
    may have put the secret itself there.
    """
    table = value if isinstance(value, dict) else {}
    sources = [source for source in SOURCES if source in table]
    prefix, mask = table.get("prefix", ""), table.get("mask", True)
    if unknown := [name for name in table if name not in SOURCES and name not in options]:
        add_problem(key, f"unknown key {unknown[0]!r}; a reference has {', '.join((*SOURCES, *options))}")
    elif len(sources) != 1 or not isinstance(place := table[sources[0]], str) or not place:
        add_problem(key, f"must be text in quotes, or {FORMS}")
    elif not isinstance(prefix, str) or not is_printable(prefix):
        add_problem(f"{key}.prefix", 'must be text without control characters, like "Bearer "')
    elif not isinstance(mask, bool):
        add_problem(f"{key}.mask", "must be true or false")
    elif sources[0] == "file" and not place.startswith("/"):
        add_problem(f"{key}.file", "must be an absolute path, because it is read on the nodes")
    elif sources[0] == "secret" and not is_valid_name(place):
        add_problem(f"{key}.secret", SECRET_NAME)
    else:
        return Reference(SecretSource(sources[0]), place, prefix, mask)
    return None


def render_reference(reference: Reference) -> dict[str, Any]:
    """Return a reference as a table. Keys with their default value are left out."""
    table: dict[str, Any] = {str(reference.source): reference.value}
    table |= {"mask_only": list(reference.masked_names)} if reference.masked_names else {}
    return (
        table | ({"prefix": reference.prefix} if reference.prefix else {}) | ({} if reference.mask else {"mask": False})
    )


def with_references_apart(job: dict[str, Any]) -> dict[str, Any]:
    """Move the references in the `http` of a job to `http.references`, and one in `ping` to `ping_reference`.

    In responses of the API, `ping`, `http.url` and the values of `http.headers` are always text: programs rely on that.
    So are the values of `params`, whose tables go to `declared_params`.

    >>> with_references_apart({"http": {"url": {"env": "URL"}}})
    {'http': {'url': '', 'references': {'url': {'env': 'URL'}}}}
    """
    job = with_declarations_apart(job)
    if isinstance(job.get("ping"), dict):
        job = {"ping_reference" if key == "ping" else key: value for key, value in job.items()}
    if "http" not in job:
        return job
    http, references = dict(job["http"]), dict[str, Any]()
    if isinstance(http["url"], dict):
        references["url"], http["url"] = http["url"], ""
    headers = http.get("headers", {})
    if referring := {name: value for name, value in headers.items() if isinstance(value, dict)}:
        references["headers"] = referring
        http["headers"] = {name: value for name, value in headers.items() if name not in referring}
    return job | {"http": http | {"references": references}} if references else job


def with_references_in_place(table: HttpTable, add_problem: AddProblem) -> HttpTable:
    """Undo `with_references_apart`, so that a program can send a job back as it has got it."""
    if table.references is None:
        return table
    url, headers = table.references.get("url", table.url), table.references.get("headers", {})
    if table.references.keys() - {"url", "headers"} or not isinstance(headers, dict) or not isinstance(url, str | dict):
        add_problem("http.references", "must be a table with `url` or `headers`")
    elif ("url" in table.references and table.url) or headers.keys() & table.headers.keys():
        add_problem("http.references", "must not have a URL or a header that `http` has too; remove one of them")
    else:
        return replace(table, url=url, headers=table.headers | headers)
    return table
