"""Quotes the text of a message, so that a chat shows names, reasons and output as they are."""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterator
from itertools import groupby
from typing import Final

from peercron.alerts.message import Message
from peercron.first_use import lazy_pattern

ZERO_WIDTH_SPACE: Final = "\u200b"
#: The first character of a tag, a link, or a mention of everybody, in the plain text of a robot.
_MARKUP: Final = lazy_pattern(r"<(?=[a-z/@])|\](?=\()|@(?=_?all\b|所有人)", re.IGNORECASE)


def links_of(message: Message) -> frozenset[str]:
    """Return the links to the dashboard that a message has."""
    return frozenset(filter(None, [message.url, *(entry.details.url for entry in message.entries)]))


def pieces(text: str, links: Container[str]) -> Iterator[tuple[bool, str]]:
    """Yield (True, URL) for each line that is one of the links, and (False, text) for the lines between them."""
    for is_link, lines in groupby(text.split("\n"), lambda line: line in links):
        if is_link:
            yield from ((True, line) for line in lines)
        elif piece := "\n".join(lines).strip("\n"):
            yield False, piece


def fenced(text: str, links: Container[str], escaped: Callable[[str], str] = str) -> str:
    """Return a text as code blocks. The links stand between them, where they can be clicked.

    In Slack and Discord, three backticks end a block anywhere in a line, and a longer fence does not help. So
    backticks that follow each other get an invisible space between them.
    """
    return "\n".join(
        f"<{escaped(piece)}>" if is_link else f"```\n{re.sub('`(?=`)', f'`{ZERO_WIDTH_SPACE}', escaped(piece))}\n```"
        for is_link, piece in pieces(text, links)
    )


def without_markup(text: str) -> str:
    """Return a text in which a robot finds no tag, link or mention. Robots have no escapes, so a space breaks them."""
    return _MARKUP.sub(rf"\g<0>{ZERO_WIDTH_SPACE}", text)


def one_line(title: str) -> str:
    return " ".join(title.split())
