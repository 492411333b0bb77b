"""Every ended attempt has a reason code. Where a test can call the code that writes a sentence, it does."""

import errno
import re
import signal
from pathlib import Path

import pytest

from peercron.core.model.runs import LIVE_ATTEMPT_STATES, LIVE_RUN_STATES, AttemptState
from peercron.core.reasons import coded, stored
from peercron.core.reasons.outcomes import PATTERNS, attempt_code
from peercron.core.reasons.texts import TEXTS
from peercron.execution import reasons
from peercron.execution.guardian.attempt import _own_exit
from peercron.jobs.class_loader import JobClassNotFound, import_user_module
from peercron.jobs.job_class import describe_error
from peercron.system.host.exec_errors import explain_exec_error
from peercron.system.host.references import Unresolved, read_bytes

ENDED = [state for state in AttemptState if state not in LIVE_ATTEMPT_STATES]
EXPIRED = coded("session_expired", 7, "n1")


def exited(status):
    return _own_exit({"failure": "", "status": status})[1]


def missing_module():
    with pytest.raises(JobClassNotFound) as raised:
        import_user_module("no_such_module")
    return str(raised.value)


def unresolved(key):
    with pytest.raises(Unresolved) as raised:
        read_bytes(key, "env", "UNSET", {})
    return str(raised.value)


CASES = [
    ("succeeded", exited(0), "succeeded"),
    ("succeeded", "HTTP 200 OK", "succeeded"),
    ("failed", exited(3 << 8), "exit_code"),
    ("failed", "exit code 127: there is no program x in /bin", "exit_code"),
    ("failed", exited(signal.SIGKILL), "signal"),
    ("failed", reasons.too_much_memory(2 << 30), "memory_max"),
    ("failed", "3 processes at a time; at most 2 are allowed (processes_max)", "processes_max"),
    ("failed", explain_exec_error("no-such-program", "", FileNotFoundError()), "cannot_start"),
    ("failed", explain_exec_error("/", "", OSError(errno.EIO, "I/O error")), "cannot_start"),
    ("failed", "environment entry KEY: the node has no variable KEY", "cannot_start"),
    ("failed", unresolved("env_file"), "cannot_start"),
    ("failed", unresolved("http.url"), "cannot_start"),
    ("failed", unresolved("http.headers.Authorization"), "cannot_start"),
    ("failed", "HTTP 503 Service Unavailable", "http_status"),
    ("failed", "HTTP 200 OK, but the response does not contain 'up'", "unexpected_response"),
    ("failed", "the answer (4 bytes) does not contain the expected text", "unexpected_response"),
    ("failed", "the call failed: Connection refused", "call_failed"),
    ("failed", describe_error(ValueError("exit code 3")), "exception"),
    ("failed", describe_error(KeyError()), "exception"),
    ("failed", missing_module(), "job_class_missing"),
    ("failed", "internal error: KeyError()", "failed"),
    ("refused", missing_module(), "job_class_missing"),
    ("refused", "in_process: this application has not imported app:send", "job_class_missing"),
    ("timed_out", reasons.timed_out(1.5), "timed_out"),
    ("timed_out", f"its slice was about to end ({reasons.DEADLINE_PASSED})", "slice_ended"),
    ("timed_out", "its slice ended, with the guard band (its deadline passed)", "slice_ended"),  # release 0.2.0
    ("cancelled", "cancelled on request", "cancelled"),
    ("lost", reasons.not_started(reasons.NODE_STOPPING), "not_started"),
    ("lost", reasons.LEASE_ENDED, "node_lease_ended"),
    ("lost", reasons.NODE_STOPPED, "node_stopped"),
    ("lost", "node n1 went down during the run", "node_stopped"),
    ("lost", "node n1 went down while it ran", "node_stopped"),  # release 0.2.0
    ("lost", reasons.GUARDIAN_DIED, "guardian_died"),
]


@pytest.mark.parametrize(("outcome", "reason", "code"), CASES)
def test_the_sentence_of_a_node_has_a_code(outcome, reason, code):
    assert attempt_code(outcome, reason) == code


@pytest.mark.parametrize("level", [2, 3])
@pytest.mark.parametrize(
    "reason",
    [
        EXPIRED,
        coded("session_replaced", 7, "n1"),
        coded("restored_over"),
        coded("lost_at_most_once", EXPIRED),
        coded("last_attempt", reasons.LEASE_ENDED, 10),
    ],
    ids=lambda reason: reason.parts[0],
)
def test_a_loss_has_the_same_code_at_every_feature_level(reason, level):
    assert attempt_code("lost", stored(level, reason)) == reason.parts[0]


@pytest.mark.parametrize("state", ENDED)
@pytest.mark.parametrize("reason", ["", "a sentence of a later release"])
def test_an_ended_attempt_with_an_unknown_reason_has_its_outcome_as_code(state, reason):
    assert attempt_code(state, reason) == state.value


@pytest.mark.parametrize("state", sorted({*LIVE_ATTEMPT_STATES, *LIVE_RUN_STATES}))
def test_free_text_has_no_code_before_the_end(state):
    assert attempt_code(state, "exit code 3") == ""


def test_a_derived_code_does_not_take_the_name_of_another_reason():
    derived = {code for _, _, code in CASES} | PATTERNS.keys()
    assert derived.isdisjoint(TEXTS)


def test_the_manual_lists_every_code():
    page = (Path(__file__).parents[3] / "docs/reference/run-rules.md").read_text()
    section = page.partition("## Why an attempt ended")[2].partition("\n## ")[0]
    codes = {code for patterns in PATTERNS.values() for code in patterns} | PATTERNS.keys()
    assert codes <= set(re.findall(r"`(\w+)`", section))
