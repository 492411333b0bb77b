"""Finds the key of a job file that a refusal of the cluster is about, from the code and arguments of its reason."""

from __future__ import annotations

from typing import Final

from peercron.core.model.dependencies import cycle
from peercron.core.reasons import coded, parts_of, split_flaw, words
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.jobspec.parse import JobsDocument, read_document

#: Code of a reason -> the index of its argument that has the jobs whose `after` is wrong. Blanks separate the jobs.
_OF_AFTER: Final = {"after_unknown_job": 1, "after_too_many": 0, "after_cycle": 0}


def problem_of_refusal(document: object, reason: str) -> Problem | None:
    """Return a coded reason with the key path of the job that it is about. None: the document has no such job."""
    try:
        specs = read_document(document).specs
    except ConfigError:  # the node's release has other keys or rules
        return None
    code, *arguments = parts_of(reason) or [""]
    for number, spec in enumerate(specs):
        calendars = (*spec.definition.include, *spec.definition.exclude)
        follows = code in _OF_AFTER and spec.key in arguments[_OF_AFTER[code]].split()
        if code == "invalid_job" and arguments[0] == spec.key:
            key, message = split_flaw(arguments[1])
        elif follows or (code == "unknown_calendar" and arguments[0] in calendars):
            key, message = split_flaw(reason)
        elif arguments and arguments[0] in spec.moved_from and code not in _OF_AFTER:
            key, message = "moved_from", words(reason)
        else:
            continue
        return Problem(f"jobs[{number}].{key}".rstrip("."), message)
    return None


def refuse_cycle(document: JobsDocument) -> None:
    """Raise Refused, as each cluster would, if the document's jobs wait for each other."""
    upstreams = {spec.key: spec.definition.after for spec in document.specs}
    if waiting := cycle(upstreams, lambda key: upstreams.get(key, ())):
        reason = coded("after_cycle", " after ".join(waiting))
        raise Refused("invalid", words(reason), reason=reason)
