"""Writes five pages under docs/reference from the code: commands, settings, HTTP routes, metrics and the Python API.

Run `python -m tests.style.write_reference` after a change of any of them.
"""

from __future__ import annotations

import html
import json
import re
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import click
from prometheus_client.core import Metric

from peercron.cli import errors
from peercron.cli.cluster import run_worker
from peercron.cli.root import COMMANDS, cli
from peercron.cli.service import commands as service
from peercron.core.cluster_state import ClusterState
from peercron.core.model.event_statistics import Statistics
from peercron.http_api.openapi.document import TAG_OF
from peercron.http_api.openapi.errors import STATUSES, codes_of
from peercron.http_api.requests.errors import title_of
from peercron.http_api.routes.monitoring.metrics import MetricsRegistry
from peercron.metrics.cluster import cluster_metrics
from peercron.metrics.node import all_metrics
from peercron.system.config.fields import FIELDS
from peercron.system.config.settings import load
from tests.http_api.conftest import NOW_MS, FakeNode
from tests.http_api.openapi_check import DOCUMENT
from tests.style.project_tools import ROOT
from tests.style.python_api_page import python_api

_GENERATED = "<!-- `python -m tests.style.write_reference` writes this page from the code. -->\n"
#: In help texts of click, these words stand for a number in a range.
_RANGE = re.compile(r"(INTEGER|FLOAT) RANGE")
_CODE_SPAN = re.compile(r"(`[^`]*`)")
SETTING_FLAGS = {setting.flag for setting in FIELDS}

_COMMAND_LINE = """\
# Commands

The options in the first table may stand before or after the name of any command. `peercron COMMAND --help` also has
examples.
"""

#: Exit code -> its meaning.
EXIT_CODES = {
    errors.OK: "done",
    errors.FAILED: "refused or failed",
    errors.USAGE: "wrong usage",
    errors.NOT_FOUND: "not found",
    errors.UNREACHABLE: "no connection, or no leader",
    errors.DEGRADED: "done, but something is wrong: a problem, a failed check or an incomplete answer",
    errors.CONFLICT: "conflict, such as a newer change or a taken name",
    errors.UNKNOWN_OUTCOME: "unknown outcome: the change may have been made",
    errors.CHANGES: "`plan --detailed-exitcode`: `apply` would change something",
    errors.WAITED_TOO_LONG: "waited too long",
    errors.INTERRUPTED: "interrupted with Ctrl-C",
}

_SETTINGS = """\
# Settings of a node

Give a setting as a flag, as an environment variable, or as a key of the file that `--config` or `PEERCRON_CONFIG`
names. A flag overrides the environment, and the environment overrides the file. For example, the flag `--data-dir`
belongs to the variable `PEERCRON_DATA_DIR` and to the key `data_dir`. `PEERCRON_SECRET` can hold the secret itself, so
that no file is needed. `peercron config show --origin` shows each value and where it comes from.

A later flag overrides an earlier one, unless it takes a list. A node refuses an unknown key, and a variable whose name
is nearly that of a setting, such as `PEERCRON_DATADIR`.
"""

_HTTP = """\
# HTTP

Create a job, run it, and read its output:

```console
$ curl -s -X PUT --json '{"shell": "echo hello $PEERCRON_PARAM_WHO"}' http://127.0.0.1:8400/v1/jobs/greet
{…"name":"greet"…}
$ run=$(curl -s --json '{"params": {"who": "world"}}' http://127.0.0.1:8400/v1/jobs/greet:run | jq -r '.id | @uri')
$ curl -s http://127.0.0.1:8400/v1/runs/$run | jq '{state, output_tail}'
{
  "state": "succeeded",
  "output_tail": "hello world\\n"
}
$ curl -s http://127.0.0.1:8400/v1/runs/$run/log
hello world
$ curl -s http://127.0.0.1:8400/v1/jobs/gret | jq '{status, code, retryable}'
{
  "status": 404,
  "code": "not_found",
  "retryable": false
}
```

Other users and hosts need `-H "Authorization: Bearer $(cat token)"`, as do all callers once the cluster has a token. A
cluster across hosts also needs `https://` and [`--cacert`](../access.md#tls).

Every node serves all routes. `GET /openapi.json` describes them with all types (OpenAPI 3.1), also without a majority.
Long lists have pages: while a response has `next`, send the request again with the value of `next` as `after`.

- **Access.** The tables name the scope that an [access token](../access.md) needs. Send the token as
  `Authorization: Bearer pcr_…`.
- **Reads** see every write that was acknowledged before them. With `?consistency=stale` a node answers from its own
  copy, also without a leader.
- **Writes** may carry an `Idempotency-Key`. A request that is sent again with the same key, to any node, gets the first
  answer and is not applied again. If the first answer is no longer kept, the reply is `unknown_outcome`, and nothing is
  applied. The Python clients always send a key, and the command line does if it knows several addresses.
  `member remove`, `member transfer` and `channel test` send no key, and are sent only once.
  An answer shows its object, such as a job or a pool, as it is now. For a job, a run or a worker that is gone, the
  status is 404, and `detail` begins with "the request was carried out". A try that found nothing to do, such as an
  empty `:receive`, does not use up its key. For a lock, the key holds only as long as the grant.
- **Errors** are `application/problem+json`. `code` is for programs. If `retryable` is true, nothing has changed, and
  the same request may succeed later.

## Generated clients

TypeScript, after `npm install openapi-fetch openapi-typescript`:

```sh
npx openapi-typescript http://127.0.0.1:8400/openapi.json -o peercron.d.ts
```

```ts
import createClient from "openapi-fetch";
import type { paths } from "./peercron.js";

const client = createClient<paths>({ baseUrl: "http://127.0.0.1:8400" });
const { data, error } = await client.PUT("/v1/jobs/{name}", {
  params: { path: { name: "greet" } },
  body: { every: "1h", shell: "echo hello" },
});
console.log(error ? error.detail : data.key);
```

Save it as `greet.mts`, and run `npx tsc --strict --module nodenext greet.mts && node greet.mjs`.

Go, as a package of your module, with [OpenAPI Generator](https://openapi-generator.tech):

```sh
openapi-generator-cli generate -g go -i http://127.0.0.1:8400/openapi.json \\
  -o peercron -p packageName=peercron,withGoMod=false \\
  -p disallowAdditionalPropertiesIfNotPresent=false
```

The last option lets the client ignore fields that an upgrade adds. Set `Servers[0].URL` of its configuration to a node.

A generated client does not try other nodes, and renews no lock.
The document has its defaults under `x-default`, so these clients send only the fields that you set.
"""

#: Query parameters that many routes have with one meaning. The page explains them once.
_SHARED = ("consistency", "index", "wait", "after")

_METRICS = """\
# Metrics

`GET /metrics` has these metrics for Prometheus. Metrics of the **cluster** describe the whole cluster on every node:
take `max by (…)`, not a sum. Metrics of the **node** describe only the node that serves them. Counters begin at 0 when
the node starts.
"""


def table(columns: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    """Return a Markdown table."""
    columns = list(columns)
    lines = [columns, *([_cell(text) for text in row] for row in rows)]
    head, *body = (f"| {' | '.join(line)} |\n" for line in lines)
    return "".join([head, f"|{'---|' * len(columns)}\n", *body]).replace("|  |", "| |")


def _cell(text: str) -> str:
    """Escape the bars of a text. Code with a bar becomes HTML, because the site would show its backslash."""
    parts = _CODE_SPAN.split(text)
    parts[1::2] = [f"<code>{html.escape(span[1:-1])}</code>" if "|" in span else span for span in parts[1::2]]
    return "".join(parts).replace("|", "\\|")


def plain(text: str) -> str:
    """Put a text on one line, and escape it for Markdown. Its code spans stay."""
    parts = _CODE_SPAN.split(" ".join(text.split()))
    parts[::2] = [part.replace("<", "&lt;").replace("*", "\\*") for part in parts[::2]]
    return "".join(parts)


def code(*texts: str) -> str:
    """Return texts as code spans."""
    return ", ".join(f"`{text}`" for text in texts)


def option_rows(option: click.Parameter, context: click.Context) -> Iterator[tuple[str, str]]:
    """Yield the row for an option, or nothing if the command hides this option."""
    if record := option.get_help_record(context):
        yield code(_RANGE.sub("N", record[0])), plain(record[1])


def command_rows(command: click.Command, context: click.Context) -> Iterator[tuple[str, str]]:
    """Yield a row for a command and one for each option. The full set of node settings has a single row."""
    arguments = [piece for param in command.params for piece in param.get_usage_pieces(context)]
    name = " ".join([context.command_path.removeprefix("peercron "), *arguments])
    yield f"**`{name}`**", command.get_short_help_str(1_000)
    flags = {flag for param in command.params for flag in param.opts}
    has_settings = flags >= SETTING_FLAGS
    if has_settings:
        yield "settings", "All [settings of a node](settings.md)."
    listed = SETTING_FLAGS if has_settings else set()
    if command is service.install:
        listed = {spec.flag for spec in service.OPTIONS.values()}
        both = "The [settings of a node](settings.md) or [of a worker](#peercron-worker)"
        yield "settings", f"{both}, except `--config`, `--first-token` and `--guardian-socket`."
    for option in command.params:
        if isinstance(option, click.Option) and not listed & set(option.opts):
            yield from option_rows(option, context)


def command_line() -> Iterator[str]:
    """Yield the parts about the command line."""
    root = click.Context(cli, info_name="peercron", **cli.context_settings)
    yield _COMMAND_LINE
    yield table(
        ("option of all commands", "meaning"), (row for param in cli.params for row in option_rows(param, root))
    )
    single: list[tuple[str, str]] = []
    groups: dict[str, list[tuple[str, str]]] = {}
    for name, listed in COMMANDS.items():
        command = cli.get_command(root, name)
        assert command is not None
        context = click.Context(command, info_name=name, parent=root)
        if isinstance(command, click.Group):
            inner = {
                each: click.Context(part, info_name=each, parent=context) for each, part in command.commands.items()
            }
            groups[name] = [row for each in inner.values() for row in command_rows(each.command, each)]
            if name == "worker":  # without a subcommand, it runs a worker
                groups[name][:0] = command_rows(run_worker.worker, context)
        elif listed.help.startswith("Short for"):
            single.append((f"**`{name}`**", listed.help))
        else:
            single += command_rows(command, context)
    yield "## Single commands\n"
    yield table(("command or option", "meaning"), single)
    for name, rows in groups.items():
        yield f"## peercron {name}\n"
        yield table(("command or option", "meaning"), rows)
    yield "## Exit codes\n"
    yield "With `--follow`, `job run` and `run retry` exit with the code of the run, at most 125.\n"
    yield table(("code", "meaning"), ((str(number), meaning) for number, meaning in EXIT_CODES.items()))


def settings() -> Iterator[str]:
    """Yield the part about the settings of a node."""
    yield _SETTINGS
    rows = []
    for setting in FIELDS:
        meaning = plain(setting.help)
        if setting.choices:
            meaning += f" One of {code(*setting.choices)}."
        if setting.default and str(setting.default) not in setting.help:
            meaning += f" Default: {code(setting.default)}."
        rows.append((code(f"{setting.flag} {setting.form}".strip()), code(setting.key), meaning))
    yield table(("flag", "key in the file", "meaning"), rows)


def _scope(operation: dict[str, Any]) -> str:
    scopes = [scope for choice in operation.get("security", ()) for scope in choice.get("token", ())]
    if scopes:
        return code(*scopes)
    return "token of the attempt" if operation.get("security") else "none"


def _queries(operation: dict[str, Any]) -> list[dict[str, Any]]:
    return [each for each in operation.get("parameters", ()) if each.get("in") == "query"]


def _body(operation: dict[str, Any]) -> dict[str, Any]:
    """Return the schema of a request's JSON, or an empty one."""
    schema = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
    return DOCUMENT["components"]["schemas"][schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema


def _values(schema: dict[str, Any], *, is_required: bool) -> str:
    """Return what a schema says about the values of a parameter or a field."""
    parts = ["required" if is_required else ""]
    if "enum" in schema:
        parts.append(f"one of {code(*map(str, schema['enum']))}")
    if (default := schema.get("x-default")) not in (None, "", False, [], {}):
        parts.append(f"default: {code(default if isinstance(default, str) else json.dumps(default))}")
    return "; ".join(filter(None, parts))


def _fields(body: dict[str, Any]) -> str:
    if {"schedule", "shell"} <= body["properties"].keys():
        return "the [keys of a job](job-keys.md)"
    required = body.get("required", ())
    values = {name: _values(each, is_required=name in required) for name, each in body["properties"].items()}
    return ", ".join(f"{code(name)} ({text})" if text else code(name) for name, text in values.items())


def _route(key: str, operation: dict[str, Any], shared: dict[str, str]) -> Iterator[str]:
    """Yield the parts about one route. `shared`: name -> meaning of the parameters that need no row."""
    common = [each["name"] for each in _queries(operation) if shared.get(each["name"]) == each["description"]]
    sentences = [f"{plain(operation['summary'])}.", f"Scope: {_scope(operation)}."]
    if common:
        sentences.append(f"Query: {code(*common)}.")
    if (body := _body(operation)).get("properties"):
        sentences.append(f"Body: {_fields(body)}.")
    yield f"#### {code(key)}\n"
    yield f"{' '.join(sentences)}\n"
    if operation.get("description"):
        yield f"{plain(operation['description'])}\n"
    rows = [
        (
            code(each["name"]),
            plain(each["description"]),
            _values(each["schema"], is_required=each.get("required", False)),
        )
        for each in _queries(operation)
        if each["name"] not in common
    ]
    if rows:
        yield table(("query", "meaning"), ((name, "; ".join(filter(None, texts))) for name, *texts in rows))


def http() -> Iterator[str]:
    """Yield the part about the HTTP routes, their parameters and errors."""
    yield _HTTP
    operations = {
        f"{method.upper()} {path}": operation
        for path, methods in DOCUMENT["paths"].items()
        for method, operation in methods.items()
    }
    queries = [each for operation in operations.values() for each in _queries(operation)]
    shared = {
        name: Counter(each["description"] for each in queries if each["name"] == name).most_common(1)[0][0]
        for name in _SHARED
    }
    yield "## Parameters of many routes\n"
    yield table(("query", "meaning"), ((code(name), plain(meaning)) for name, meaning in shared.items()))
    for tag in dict.fromkeys(TAG_OF.values()):
        yield f"## {tag.capitalize()}\n"
        for key in (key for key in operations if tag in operations[key]["tags"]):
            yield from _route(key, operations[key], shared)
    yield "## Errors\n"
    yield table(
        ("status", "meaning", "`code`"),
        ((str(status), title_of(status), code(*codes_of(status))) for status in STATUSES),
    )


def families() -> tuple[list[Metric], set[str]]:
    """Return all metrics of a node, and the names of those that describe the cluster."""
    with tempfile.TemporaryDirectory() as folder:
        addresses = {"peers": "127.0.0.1:7400", "self": "127.0.0.1:7400", "data_dir": folder}
        node = FakeNode(load(addresses, {}), ClusterState(), Path(folder))
        found = [*all_metrics(node, NOW_MS), *MetricsRegistry().http_metrics(node.counters)]
    return found, {family.name for family in cluster_metrics(ClusterState(), Statistics(), NOW_MS)}


def metrics() -> Iterator[str]:
    """Yield the part about the metrics."""
    yield _METRICS
    found, of_cluster = families()
    rows = []
    for family in found:
        name = f"{family.name}_total" if family.type == "counter" else family.name
        labels: tuple[str, ...] = family._labelnames  # type: ignore[attr-defined]
        source = "cluster" if family.name in of_cluster else "node"
        rows.append((code(name), source, family.type, code(*labels) if labels else "", family.documentation))
    yield table(("metric", "of", "type", "labels", "meaning"), rows)


def pages() -> dict[str, str]:
    """Return path -> text of each page."""
    parts = {"commands": command_line(), "settings": settings(), "http": http(), "metrics": metrics()}
    parts["python-api"] = python_api()
    return {f"docs/reference/{name}.md": "\n".join([_GENERATED, *each]) for name, each in parts.items()}


if __name__ == "__main__":
    for path, text in pages().items():
        (ROOT / path).write_text(text, encoding="utf-8")
