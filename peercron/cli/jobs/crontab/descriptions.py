"""Finds the comment above a line of a crontab, which becomes the description of its job."""

from __future__ import annotations

import re
from collections.abc import Sequence

from peercron.cli.jobs.crontab.entries import PROGRAMS
from peercron.core.limits import DESCRIPTION_LENGTH_MAX
from peercron.formats.jobspec.hidden_values import keys_with_placeholders
from peercron.system.text.decoding import has_invalid_bytes

_FIELD = r"[\d*][\d*/,~-]*"
#: Marks a comment that describes no line below it. A line or a setting that is commented out may hold a password.
_NO_DESCRIPTION = re.compile(
    rf"""(?:^|[\s:])(?:-?(?:{_FIELD}\s+){{3}}\S+\s+\S+\s+\S|@(?:reboot|yearly|annually|monthly|weekly|daily|midnight|hourly)\s)
    |^(?:export\s+)?["']?\w+["']?\s*=|\w=\S|\b[A-Z_]{{2,}}\s*=|://[^\s/]*@
    |^(?:[~.$]?\w*/\S+|{"|".join(map(re.escape, sorted(PROGRAMS)))})\s(?:.*\s)?(?:--?\w|[>|])
    |(?i:\b(?:dow|day\ of\ week|wday|weekday)\b.*\bcommand\b|^min(?:ute)?\s+hour\b)
    |crontab\(5\)\ and\ cron\(8\)|^\(Cron\ version|^[|*\s]+(?:$|[.+`]?-{{2,}}\ |(?:user-name\ +)?command\b)""",
    re.VERBOSE,
)
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
#: The characters of which people draw rules and boxes.
_DECORATION = "#=-*_~ "


def description_above(lines: Sequence[str], number: int) -> str:
    """Return the comment that ends directly above the line of this number, as one line.

    >>> description_above(["# m h dom mon dow command", "# Dumps the shop,", "# for audits.", "@daily dump"], 4)
    'Dumps the shop, for audits.'
    """
    texts: list[str] = []
    for at in reversed(range(number - 1)):
        comment = lines[at].strip()
        text = " ".join(comment.lstrip("#").split())[:DESCRIPTION_LENGTH_MAX]
        if not comment.startswith("#") or _NO_DESCRIPTION.search(text):
            break
        if has_invalid_bytes(text) or list(keys_with_placeholders(text)):
            return ""
        texts.append(_CONTROL.sub("", text).strip(_DECORATION))
    return " ".join(filter(None, reversed(texts)))[:DESCRIPTION_LENGTH_MAX].rstrip()
