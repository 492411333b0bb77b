"""Messages for a webhook of Discord."""

from __future__ import annotations

from typing import Any, Final

from peercron.alerts.message import Message
from peercron.alerts.services.quoting import fenced, links_of, one_line
from peercron.alerts.services.urls import with_query
from peercron.alerts.shortening import shortened
from peercron.first_use import lazy_pattern

#: Discord refuses a longer `content`. To be safe, a character that needs two units of UTF-16 counts twice.
CHARS_MAX: Final = 2_000
#: Characters that begin or end emphasis, code, a spoiler, a link, a mention, an emoji or an entity.
_MARKUP: Final = lazy_pattern(r"[\\*_~`|\[\]<>:&]")


def with_confirmation(url: str) -> str:
    """Return the URL with `wait=true`. Without it, Discord also reports success for a message that it has not saved."""
    return with_query(url, wait="true")


def body_of(message: Message) -> dict[str, Any]:
    """Return the JSON of the one request for a message."""
    title, links = _MARKUP.sub(r"\\\g<0>", one_line(message.title)), links_of(message)

    def whole(text: str) -> str:
        return f"**{title}**\n{fenced(text, links)}"

    text = shortened(message, lambda text: len(whole(text).encode("utf-16-le", "replace")) <= 2 * CHARS_MAX)
    return {"content": whole(text), "allowed_mentions": {"parse": []}}
