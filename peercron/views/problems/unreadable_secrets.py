"""The problem of stored secrets that are encrypted with a secret which the members lack."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.core.service_steps import advised, change_setting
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


def _reason(names: Sequence[str]) -> str:
    return f"another secret of the cluster has encrypted {counted(len(names), 'stored secret')}: {first_names(names)}"


def note_on_secrets(names: Sequence[str]) -> str:
    """Return the note of a restore that has brought these unreadable secrets."""
    return f"{_reason(names)}; {ADVICE}"


def problem_of_secrets(cluster: str, names: Sequence[str], now_ms: int) -> ListedProblem:
    """Return the problem. The state cannot know it, so the answering node says it."""
    return ListedProblem(UNREADABLE_SECRETS, cluster, now_ms, now_ms, _reason(names), known_repair=Look(note=ADVICE))
