"""The notes that follow from a job's definition alone, without a cluster or a clock."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

from peercron.core.model.jobs import Definition
from peercron.core.model.policies import NOBODY, SIDE_BY_SIDE, Mode, Overlap
from peercron.core.model.task_kinds import (
    ApplicationTask,
    CommandTask,
    HttpTask,
    SecretSource,
    Task,
    TcpTask,
)
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.schedules.in_words import likely_mistake
from peercron.system.redaction.credentials import without_passwords
from peercron.system.shell.escaped_percent import note_on_escaped_percent
from peercron.system.shell.remote_commands import note_on_remote_work
from peercron.system.shell.script_notes import notes_on_script
from peercron.system.text.mail_addresses import invalid_address

_OVERLAP_EFFECTS = {
    Overlap.FORBID: "skips",
    Overlap.QUEUE_ONE: "holds up or skips",
    Overlap.QUEUE_ALL: "holds up",
    Overlap.REPLACE: "cancels",
}


def probable_mistakes(definition: Definition) -> Iterator[str]:
    """Yield the notes on a definition that is valid, but may not do what its author wants."""
    trigger, task = definition.trigger, definition.task
    if isinstance(task, ApplicationTask):
        return
    if mistake := likely_mistake(trigger):
        yield f"schedule: {mistake}"
    yield from _notes_on_lock_per(definition)
    yield from _notes_on_rolling(definition)
    yield from _notes_on_flows(definition)
    if isinstance(task, CommandTask):
        yield from _notes_on_command(task)
    yield from notes_on_secrets(task)


def keys_without_effect(definition: Definition) -> Iterator[str]:
    """Yield the notes on what keeps a key from its effect."""
    if definition.notify != NOBODY and not definition.notify.to:
        yield "notify: without `to`, nobody gets alerts; a job's own `notify` replaces the one in [defaults]"
    if isinstance(definition.task, ApplicationTask):
        return
    yield from _notes_on_exit_codes(definition)
    if definition.mailto and (wrong := invalid_address(definition.mailto)) is not None:
        yield f"mailto: {wrong!r:.80} is not an address like ops@example.org, so the output is not mailed"


def _notes_on_command(task: CommandTask) -> Iterator[str]:
    key = "shell" if task.shell else "script" if task.script else "command"
    if len(task.argv) == 1 and " " in task.argv[0].strip():
        yield f"command: {task.argv[0]!r:.80} is read as the name of one program; use `shell` for a command line"
    if task.shell.lstrip("\ufeff \t\r\n").startswith("#!"):
        more = "" if task.shell.lstrip("\ufeff").startswith("#!") else ", and remove the blanks before that line"
        yield f"shell: /bin/sh runs this text, and ignores its #! line; write `script` instead of `shell`{more}"
    if note := note_on_remote_work(task.shell or task.argv):
        yield f"{key}: {note}"
    if note := note_on_escaped_percent(shell=task.shell, argv=task.argv, script=task.script):
        yield f"{key}: {note}"
    if task.script:
        for note in notes_on_script(task.script, name=task.script_name, has_cwd=bool(task.cwd)):
            yield f"script: {note}"


def _notes_on_lock_per(definition: Definition) -> Iterator[str]:
    """Yield a note if `overlap` keeps the runs of different values apart. It applies neither to items nor to parts."""
    name, for_each = definition.lock_per, definition.for_each
    takes_items = bool(definition.queue) and definition.mode is not Mode.QUEUE
    if name and takes_items:
        yield "lock_per: an item sets no param, so all items take the same lock; give the items a group instead"
    elif name and definition.overlap is not Overlap.ALLOW and (for_each is None or for_each.param != name):
        advice = "" if definition.has_numbered_shards else '; write overlap = "allow"'
        is_default = definition.overlap is Overlap.FORBID and not definition.is_forbid_explicit
        policy = "without overlap" if is_default else f'with overlap = "{definition.overlap}"'
        effect = _OVERLAP_EFFECTS[Overlap.QUEUE_ALL if is_default else definition.overlap]
        yield f"lock_per: {policy}, a run for one value of {name} {effect} those for other values{advice}"


def _notes_on_rolling(definition: Definition) -> Iterator[str]:
    rolls = definition.concurrency.per_job or definition.order or definition.max_failures is not None
    rolls = rolls or bool(definition.workers)
    if definition.mode is Mode.PARALLEL and rolls and not definition.timeout_ms:
        yield "timeout: without one, a shard that hangs on one node can hold up the other nodes and later slots; set it"


def _notes_on_flows(definition: Definition) -> Iterator[str]:
    """Yield a note if a step has `flow`, which has an effect only when someone runs the job by hand."""
    if len(definition.after) == 1 and definition.flow != SIDE_BY_SIDE:
        yield (
            "flow: this key applies only to the job that begins a flow; "
            f"{definition.name} has `after`, so it begins a flow only when you run it by hand"
        )


def _notes_on_exit_codes(definition: Definition) -> Iterator[str]:
    if definition.exit_codes.retry and not (definition.retry.max or definition.queue):
        yield "exit_codes: the job has no `retry`, so the codes in exit_codes.retry are not retried either"


# Notes on secrets that a job names in a way that is not replaced.

#: A note quotes at most this much of the text before a placeholder.
PREFIX_CHARS_MAX: Final = 200
#: ${TOKEN}, $TOKEN, ${{ secrets.TOKEN }} and {{ token }}. OData's `$filter` and a hash like `$2b$…` do not match.
_PLACEHOLDER = lazy_pattern(
    r"\$\{[A-Za-z_]\w{0,60}(?::?-[^}]{0,60})?\}|\$?\{\{ *[\w.]{1,60} *\}\}|(?<!\w)\$[A-Z][A-Z0-9_]{2,60}\b"
)


def notes_on_secrets(task: Task) -> Iterator[str]:
    """Yield a note for each text that looks as if it were replaced by a secret."""
    if isinstance(task, HttpTask):
        yield from _notes_on_http(task)
    elif not isinstance(task, TcpTask | ApplicationTask):
        for entry in task.env:
            if entry.source is SecretSource.LITERAL and (found := _PLACEHOLDER.fullmatch(entry.value)):
                yield f'env.{entry.name}: {found[0]} is passed as it stands; a reference is like {{env = "NAME"}}'


def _notes_on_http(task: HttpTask) -> Iterator[str]:
    for key, text in (("url", task.url), *((f"headers.{name}", value) for name, value in task.headers)):
        if found := _PLACEHOLDER.search(text):
            yield f"http.{key}: {found[0]} is sent as it stands; to read a secret on the node, {_reference_for(found)}"
    if found := _PLACEHOLDER.search(task.body.decode(errors="replace")):
        yield f"http: {found[0]} in the body is sent as it stands; only `url` and `headers` can have references"


def _reference_for(placeholder: re.Match[str]) -> str:
    """Return the advice for a text with a placeholder. A reference can have text before its secret, but not after."""
    text, prefix = placeholder.string, placeholder.string[: placeholder.start()]
    if placeholder.end() < len(text) or len(prefix) > PREFIX_CHARS_MAX or without_passwords(text) != text:
        return 'write {env = "NAME"}, and put the whole text into that variable'
    more = f", prefix = {json.dumps(prefix, ensure_ascii=False)}" if prefix else ""
    return f'write {{env = "NAME"{more}}}'
