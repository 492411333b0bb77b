"""The params of a job on the command line: their description and their completion."""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING, Any, Final

import click

from peercron.cli.administration.completion import TIMEOUT_S
from peercron.cli.options import options_of
from peercron.formats.api import routes
from peercron.system.redaction.credentials import without_passwords

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from peercron.formats.api.jobs import JobView

#: The choices that are offered. Bash inserts a completion without quotes, so it must mean nothing to a shell.
_PLAIN: Final = re.compile(r"[\w@%+,./-]+")


def declared_in_words(job: JobView) -> list[tuple[str, str]]:
    """Return a label and a line of `job show` for each declared param."""
    lines = []
    for name, table in _declarations(job).items():
        default = job.get("params", {}).get(name)
        parts = (
            table.get("description"),
            table.get("required") and "required",
            "choices" in table and f"one of {', '.join(table['choices'])}",
            "pattern" in table and f"matches {table['pattern']}",
            default is not None and f"default {default or 'empty'}",
        )
        lines.append((f"param {name}", without_passwords("; ".join(part for part in parts if part)) or "any text"))
    return lines


def complete_param(ctx: click.Context, _: click.Parameter | None, incomplete: str) -> list[CompletionItem]:
    """Return the completions of `job run NAME --param`: the job's params, and after an equals sign their choices."""
    from click.shell_completion import CompletionItem

    options = options_of(ctx)
    options.timeout_s, options.stale = TIMEOUT_S, True
    try:
        job = options.get(routes.GET_JOB.of(ctx.params.get("name") or ctx.args[0]))
    except Exception:  # noqa: BLE001 an error message would garble the line that the user is typing
        return []
    given = {text.partition("=")[0].upper() for text in ctx.params.get("params") or ()}
    items = []
    tables: dict[str, dict[str, Any]] = _declarations(job) or {name: {} for name in job.get("params", {})}
    for name, table in tables.items():
        if name.upper() in given and "=" not in incomplete:
            continue
        values = filter(_PLAIN.fullmatch, table.get("choices", ())) if "=" in incomplete else ("",)
        about = " ".join("".join(each if each.isprintable() else " " for each in table.get("description", "")).split())
        items += [CompletionItem(f"{name}={value}", help=about or None) for value in values]
    return [item for item in items if item.value.startswith(incomplete)]


class CommandWithParams(click.Command):
    """Completes the choices of a param in bash, which splits `day=mon` into three words."""

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        from click.shell_completion import CompletionItem

        cursor = os.environ.get("COMP_CWORD", "")  # fish has a word there
        words = os.environ.get("COMP_WORDS", "").split("\n")[: int(cursor) + 1 if cursor.isdecimal() else 0]
        match words[:-1] if incomplete else words:
            case [*_, "--param", name, "="]:
                items = complete_param(ctx, None, f"{name}={incomplete}")
                return [CompletionItem(item.value.partition("=")[2]) for item in items]
            case _:
                return super().shell_complete(ctx, incomplete)


def _declarations(job: JobView) -> dict[str, dict[str, Any]]:
    return job.get("declared_params", {})
