"""Idempotency keys: a repeated request gets the stored result of the original request."""

from __future__ import annotations

from collections.abc import Callable

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused, Verdict, refuse
from peercron.core.commands import Command
from peercron.core.commands.external_triggers import CallHook
from peercron.core.limits import ANSWERS_KEPT, NAME_LENGTH_MAX
from peercron.core.model.idempotency import Answered, Once
from peercron.core.queries.runs.lookups import skip_reason

#: Maximum length of `Once.request`, the hash of a request.
REQUEST_BYTES_MAX = 32


def answer_once(
    state: ClusterState, once: Once | None, command: Command, apply_command: Callable[[], Verdict]
) -> Verdict:
    """Return the result that is stored for this idempotency key, or apply the command and store its result.

    Refusals are stored as well. The exception is a webhook call that has started no run: its sender sends it again
    with the same key, and then it must run.

    Old results are dropped, so a request without a stored result may still have been applied. `once.since` is the
    newest index that the client had seen before it first sent the request. If any result after that index has been
    dropped, the request is refused with `Refusal.UNKNOWN`.
    """
    if once is None or state.level not in rules.IDEMPOTENCY_KEYS:
        return apply_command()
    known = state.answers.get(once.key)
    if known is not None:
        return known.answer if known.request == once.request else _other_request(state, once)
    if not 0 < len(once.key) <= NAME_LENGTH_MAX or len(once.request) > REQUEST_BYTES_MAX:
        return refuse(state.index, Refusal.INVALID, "idempotency_key_length", NAME_LENGTH_MAX)
    if once.since and once.since < state.answers_floor:
        return refuse(state.index, Refusal.UNKNOWN, "outcome_unknown")
    verdict = apply_command()
    if not _may_be_sent_again(state, command, verdict):
        _remember(state, once, verdict)
    return verdict


def _may_be_sent_again(state: ClusterState, command: Command, verdict: Verdict) -> bool:
    if type(command) is not CallHook or state.level not in rules.WEBHOOK_RESEND:
        return False
    if isinstance(verdict, Refused):
        return verdict.code is not Refusal.INTERNAL  # after a bug, the run may exist
    return skip_reason(state, str(verdict.value)) is not None


def _remember(state: ClusterState, once: Once, answer: Verdict) -> None:
    if len(state.answers) >= ANSWERS_KEPT:
        forgotten = state.answers.pop(state.answer_keys.pop(state.answer_count - len(state.answer_keys)))
        state.answers_floor = forgotten.answer.index
    state.answers[once.key] = Answered(once.request, answer)
    state.answer_keys[state.answer_count] = once.key
    state.answer_count += 1


def _other_request(state: ClusterState, once: Once) -> Refused:
    return refuse(state.index, Refusal.INVALID, "idempotency_key_reused", once.key)
