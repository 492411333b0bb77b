"""The codes of the reasons why attempts and runs have ended.

A node reports the end of an attempt with a sentence, such as "exit code 3", and members of older releases show that
sentence as it is stored. So the code is not stored: it is derived from the outcome and the sentence when it is shown.
This also gives codes to what older releases have stored. A pattern must therefore stay when its sentence is reworded.
"""

from __future__ import annotations

import re
from typing import Final

from peercron.core.reasons import code_of

#: Begins a part of the reason of an attempt whose output is incomplete. Stored runs have this fact only as these words.
OUTPUT_LOST: Final = "output lost: "

_CLASS_MISSING: Final = r"this node has no Python module |module \S+ on this node has no class |in_process: "
_ENGINE_MISSING: Final = r"this node has no container engine"
_SLICE_ENDED: Final = r"its slice (was about to end|ended)"

#: Outcome -> code -> pattern for the beginning of the sentence. The first match decides. Without a match, the code is
#: the outcome itself.
PATTERNS: Final[dict[str, dict[str, str]]] = {
    "failed": {
        "exit_code": r"exit code -?\d",
        "signal": r"killed by signal ",
        "memory_max": r"needed more than \S+ MiB of memory",
        "processes_max": r"\d+ processes at a time",
        "cannot_start": (
            r"cannot (run|become user|enter the working directory) |there is no (program|user) "
            r"|cannot start: |the working directory must |environment entry |the task is larger "
            r"|env_file: |http\.(url|headers\.\S+): "
        ),
        "unexpected_response": r"HTTP \d+.*, but the response |the answer \(\d+ bytes\) ",
        "http_status": r"HTTP \d",
        "call_failed": r"the call failed: |no connection within |the expected answer did not |the data could not be ",
        "job_class_missing": _CLASS_MISSING,  # mode slice records a refused attempt as failed
        "engine_missing": _ENGINE_MISSING,
        "engine_error": r"(podman|docker) (cannot|did not) ",
        "node_stopped": r"the call does not start again, ",
        "exception": r"\w+($|[:;] )",
    },
    "timed_out": {"slice_ended": _SLICE_ENDED},
    "cancelled": {},
    "refused": {"job_class_missing": _CLASS_MISSING, "engine_missing": _ENGINE_MISSING},
    "lost": {
        # Release 0.2.0 stored sentences for these five. Later releases store the codes.
        "lost_at_most_once": r".*; started once already ",
        "last_attempt": r".*; that was attempt \d+, the last one",
        "session_expired": r"session \d+ of node \S+ expired",
        "session_replaced": r"session \d+ of node \S+ ended",
        "restored_over": r"the cluster that ran it is gone",
        "slice_ended": _SLICE_ENDED,
        "not_started": r"not started: ",
        "node_lease_ended": r"the node's lease ended",
        "node_stopped": r"the node was stopped|node \S+ went down ",
        "guardian_died": r"the guardian of the node died",
    },
}


def outcome_code(outcome: str, reason: str) -> str:
    """Return the code of the reason of an attempt or a run that is in this state.

    A success has no reason, and so no code. For a live run or a slot without a run, free text has the code "".

    >>> outcome_code("failed", "exit code 3"), outcome_code("succeeded", ""), outcome_code("running", "")
    ('exit_code', '', '')
    """
    code = code_of(reason)
    if code or outcome not in PATTERNS:
        return code
    return next((code for code, pattern in PATTERNS[outcome].items() if re.match(pattern, reason)), str(outcome))


def attempt_code(outcome: str, reason: str) -> str:
    """Like `outcome_code`, but every ended attempt has a code, also one that has succeeded.

    >>> attempt_code("succeeded", ""), attempt_code("started", "")
    ('succeeded', '')
    """
    return outcome_code(outcome, reason) or ("succeeded" if outcome == "succeeded" else "")
