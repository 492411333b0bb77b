"""Messages for a webhook: the whole text, and each notice as JSON."""

from __future__ import annotations

from typing import Any

from peercron.alerts.message import Entry, Message
from peercron.alerts.wording import title_of
from peercron.core.reasons import words
from peercron.system.redaction.credentials import without_run_tokens
from peercron.views.json_rows import instant


def body_of(message: Message) -> dict[str, Any]:
    """Return the JSON of the one request for a message."""
    notices = list(map(notice_json, message.entries))
    return {"id": message.id, "title": message.title, "text": message.text, "notices": notices, "url": message.url}


def notice_json(entry: Entry) -> dict[str, Any]:
    """Return a notice as JSON."""
    notice, details, stored_kind, _ = entry
    problem, timing = notice.problem, details.timing
    return {
        "what": stored_kind.value,
        "problem": problem.kind.value,
        "subject": problem.subject,
        "since": instant(problem.since_ms),
        "count": problem.count,
        "run": problem.run_id,
        "reason": without_run_tokens(words(problem.reason)),
        "title": title_of(notice),
        "why": words(notice.why),
        "step": problem.step,
        "error": details.error,
        "elapsed_ms": timing.elapsed_ms if timing is not None else None,
        "limit_ms": timing.limit_ms or None if timing is not None else None,
        "runs": list(problem.runs),
        "runs_count": problem.runs_count,
        "url": details.url,
        "repair": details.repair,
    } | ({"first_subject": problem.first_subject} if problem.first_subject else {})
