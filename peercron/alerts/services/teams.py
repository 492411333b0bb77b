"""Messages for a webhook of Microsoft Teams, as Adaptive Cards."""

from __future__ import annotations

import json
import re
from collections.abc import Container
from typing import Any, Final

from peercron.alerts.message import Message
from peercron.alerts.services.quoting import ZERO_WIDTH_SPACE, links_of, one_line, pieces
from peercron.alerts.shortening import shortened
from peercron.first_use import lazy_pattern

#: The limit of the whole request. Teams documents 28 KB, but a workflow adds to the message, and is reported to lose
#: one of 24 KB after it has answered 202.
BODY_BYTES_MAX: Final = 19_000
#: The limit after Teams has refused a message as too large: some of its webhooks count two bytes for each character.
SHORT_BODY_BYTES_MAX: Final = 13_000
#: An error stands at the beginning of an answer. The rest may repeat the message, with the errors of a job.
ERROR_CHARS_MAX: Final = 300

_STATUS: Final = lazy_pattern(r"HTTP error ([45]\d\d)")
_FAILURE: Final = lazy_pattern(r"^(?![{\[]).*\b(failed|error|invalid|bad payload|is required)\b", re.IGNORECASE)


def body_of(message: Message, bytes_max: int = BODY_BYTES_MAX) -> dict[str, Any]:
    """Return the JSON of the one request for a message."""
    links = links_of(message)
    text = shortened(message, lambda text: len(json.dumps(_body(message, text, links))) <= bytes_max)
    return _body(message, text, links)


def status_in(answer: str) -> int:
    """Return the true status of a request that Teams has answered with 200 and this body.

    >>> [status_in(each) for each in ("1", "", "endpoint returned HTTP error 429 with …", "Invalid webhook URL")]
    [200, 200, 429, 502]
    """
    start = answer[:ERROR_CHARS_MAX]
    return int(found[1]) if (found := _STATUS.search(start)) else 502 if _FAILURE.match(start) else 200


def _body(message: Message, text: str, links: Container[str]) -> dict[str, Any]:
    blocks = [_block(one_line(message.title), weight="bolder")] + [
        _block(piece, color="accent", selectAction={"type": "Action.OpenUrl", "url": piece})
        if is_link
        else _block(piece, fontType="monospace")
        for is_link, piece in pieces(text, links)
    ]
    card: dict[str, Any] = {"type": "AdaptiveCard", "version": "1.4", "body": blocks}
    if message.url:
        card["actions"] = [{"type": "Action.OpenUrl", "title": "Open the dashboard", "url": message.url}]
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
    return {"type": "message", "attachments": [attachment]}


def _block(text: str, **style: object) -> dict[str, Any]:
    """Return a block that shows a text as it is. A TextRun knows no Markdown, but would replace {{DATE(…)}}.

    Renderers ignore `text`, `weight` and `wrap` on such a block. They are for workflows that read the cards.
    """
    plain = re.sub(r"(?<=\{\{)(?=DATE|TIME)", ZERO_WIDTH_SPACE, text)
    for_workflows = {"text": text, "weight": style.get("weight", "default"), "wrap": True}
    return {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": plain, **style}], **for_workflows}
