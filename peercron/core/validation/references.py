"""Validation of references to secrets."""

from __future__ import annotations

from peercron.core.limits import URL_LENGTH_MAX
from peercron.core.model.task_kinds import Reference, SecretSource
from peercron.core.portable_text import is_printable
from peercron.core.reasons import coded


def flaw_of_reference(key: str, reference: Reference | None, level: int) -> str:
    """Return the problem with the reference as a reason code, or an empty text. `key` is its key in jobs.toml."""
    if reference is None:
        return ""
    texts = (reference.value, reference.prefix, "".join(f"{name} " for name in reference.masked_names))
    is_valid = all(len(text) <= URL_LENGTH_MAX and is_printable(text, level) for text in texts) and reference.value
    return "" if is_valid and reference.source is not SecretSource.LITERAL else coded("invalid_reference", key)
