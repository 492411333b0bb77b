"""The problem of stored secrets that a member cannot read: it lacks the secret that has encrypted them, or scrypt."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.core.model.secrets import NO_SCRYPT, WITHOUT_SCRYPT
from peercron.system.service_steps import advised, change_setting
from peercron.units import counted
from peercron.views.name_lists import first_names
from peercron.views.problems.problem import ListedProblem
from peercron.views.problems.repairs import Look

UNREADABLE_SECRETS: Final = "unreadable_secrets"
ADVICE: Final = advised(
    "restart the members with the earlier secret as --second-secret-file, or store the values again; "
    "`peercron secret list` names all",
    change_setting("--second-secret-file").of("member"),
)


def _reason_and_advice(names: Sequence[str], *, has_scrypt: bool) -> tuple[str, str]:
    which = f"{counted(len(names), 'stored secret')}: {first_names(names)}"
    if has_scrypt:
        return f"another secret of the cluster has encrypted {which}", ADVICE
    return f"{NO_SCRYPT}, so it cannot read {which}", WITHOUT_SCRYPT


def note_on_secrets(names: Sequence[str], *, has_scrypt: bool = True) -> str:
    """Return the note of a restore that has brought these unreadable secrets."""
    return "; ".join(_reason_and_advice(names, has_scrypt=has_scrypt))


def problem_of_secrets(cluster: str, names: Sequence[str], now_ms: int, *, has_scrypt: bool = True) -> ListedProblem:
    """Return the problem. The state cannot know it, so the answering node says it."""
    reason, advice = _reason_and_advice(names, has_scrypt=has_scrypt)
    return ListedProblem(UNREADABLE_SECRETS, cluster, now_ms, now_ms, reason, known_repair=Look(note=advice))
