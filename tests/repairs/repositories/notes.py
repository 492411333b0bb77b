"""The rule of `apply`, checked on what the command line prints. It goes on from `tests.repairs.repositories.model`.

13. `apply` refuses files that would leave a job of their owner, or the twin of a new job, running without --keep.
    After an `apply` with exit 0, everything in the files has its effect, or a note says why not. `plan` and the API
    give the same notes.
14. A job that the other repository has copied stays there. The revert of a renamed owner brings all jobs back.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from tests.repairs.repositories.commits import Commit
from tests.repairs.repositories.model import Model


class Note(NamedTuple):
    #: The job or calendar under which it stands, or "" for a note on the whole file.
    subject: str
    text: str


def printed_notes(output: str) -> list[Note]:
    notes, subject = [], ""
    for line in output.splitlines():
        if found := re.match(r"[-+~] (\S+(?: \S+)?)", line):
            subject = found[1]
        elif found := re.match(r" +note: (.*)", line):
            notes.append(Note(subject, found[1]))
        elif found := re.match(r"note: (?:(\w+|calendar \w+): )?(.*)", line):
            notes.append(Note(found[1] or "", found[2]))
    return sorted(notes)


def answered_notes(answer: dict) -> list[Note]:
    rows = [(each["job"].partition("/")[2], each) for each in answer["changes"]]
    rows += [(f"{each['kind']} {each['name']}", each) for each in answer.get("resource_changes", ())]
    return sorted(Note(subject, text) for subject, row in [*rows, ("", answer)] for text in row.get("notes", ()))


def staying_jobs(notes: list[Note]) -> set[str]:
    return {note.subject for note in notes if "stays with the owner" in note.text} - {"calendar closed"}


def check_handovers(model: Model, commit: Commit, staying: set[str], *, take_over: bool) -> None:
    """Check which jobs a commit leaves with another owner, before the model applies it."""
    for name in commit.jobs.keys() & model.jobs.keys():
        job = model.jobs[name]
        is_claim = commit.owner in job.former_owners and job.owner not in ("", commit.owner) and not take_over
        theirs = {each.name for each in model.jobs.values() if each.owner == job.owner}
        listed = {each for each in commit.jobs if each in model.jobs or not model.can_return(commit.owner, each)}
        lacking = [model.jobs[each] for each in theirs - listed]
        claimed = [model.jobs[each] for each in theirs & listed if commit.owner in model.jobs[each].former_owners]
        is_whole = listed <= theirs and all(each.owner in each.earlier_owners for each in lacking)
        looks_like_revert = is_whole and len({each.handover for each in (*claimed, *lacking)}) == 1
        if is_claim and not looks_like_revert:
            model.check(name in staying, "a copied job stays with its new owner", name)
            model.seen["a copied job stays"] += job.repository != commit.repository
        else:
            model.check(name not in staying, "a file gets a job that it has not given away", name)
            model.seen["a renamed owner is reverted"] += is_claim and job.repository == commit.repository


def check_rule(model: Model, commit: Commit, notes: list[Note]) -> None:
    """Check the notes of a commit that the model has applied."""

    def has_note(subject: str, word: str) -> bool:
        return any(note.subject == subject and word in note.text for note in notes)

    for name, table in commit.jobs.items():
        job = model.jobs[name]
        model.check(job.owner == commit.owner or has_note(name, job.owner), "an effect, or a note", name)
        model.check(
            bool(job.pause) == bool(table.get("paused")) or has_note(name, "pause"), "an effect, or a note", name
        )
