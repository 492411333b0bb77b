"""Finds the key of a job file that a refusal of the cluster is about.

A node sends such a refusal as a sentence, without a key path. The sentence begins with the key and names the jobs.
"""

from __future__ import annotations

import re
from typing import Final

from peercron.core.model.dependencies import cycle
from peercron.core.reasons import coded, words
from peercron.errors import ConfigError, Problem
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.parse import JobsDocument, read_document

_SENTENCE: Final = lazy_pattern(r"(?:job (?P<job>\S+): )?(?:(?P<key>[\w.]+): )?(?P<message>.*)", re.DOTALL)


def problem_of_refusal(document: object, sentence: str) -> Problem | None:
    """Return the refusal with the key path of the first job of the document that it names. None: it names none."""
    try:
        specs = read_document(document).specs
    except ConfigError:  # the node's release has other keys or rules
        return None
    parts = _SENTENCE.fullmatch(sentence)
    assert parts is not None
    key, places = parts["key"], dict[str, tuple[int, str | None]]()
    for number, spec in enumerate(specs):
        places |= dict.fromkeys(spec.moved_from, (number, "moved_from")) | {spec.key: (number, key)}
        for name in (*spec.definition.include, *spec.definition.exclude):
            if sentence == words(coded("unknown_calendar", name)):
                return Problem(f"jobs[{number}].calendar", parts["message"])
    for word in re.split(r"[\s,;:]+", sentence):
        if word in places:
            number, key = places[word]
            message = parts["message"] if key == parts["key"] else sentence
            return Problem(f"jobs[{number}].{key}" if key else f"jobs[{number}]", message)
    return None


def refusal_of_cycle(document: JobsDocument) -> str:
    """Return the sentence with which each cluster would refuse a cycle among the document's jobs, or ""."""
    upstreams = {spec.key: spec.definition.after for spec in document.specs}
    waiting = cycle(upstreams, lambda key: upstreams.get(key, ()))
    return words(coded("after_cycle", " after ".join(waiting))) if waiting else ""
