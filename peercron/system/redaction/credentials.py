"""Hides credentials that can be recognized by their form: passwords in URLs, and the tokens of runs."""

from __future__ import annotations

import re

from peercron.first_use import lazy_pattern

#: A password may contain "@", and people also leave "/" in it unescaped. Digits and a slash are a port and a path.
#: So are digits before a quote that ends the URL, as in JSON. In "name:tag@sha256:…", the tag is that of an image.
#: A user may contain "@" too, but then a slash means a path, as in git@host:org/repo@v1.
_USER = r"""[^\s/:@\["]*(?:@[^\s/:\["]*(?=:[^\s/]*@))?"""
_IN_URL = lazy_pattern(rf"""(://{_USER}:)(?!\d*[/?#]|\d+["'][,;)\]}}]|[\w.-]+@sha256:)(?:[^\s/]*|[^\s@]*)@""")
_IN_ADDRESS = lazy_pattern(r"^((?:\w+://)?+[^:/\[]*:)(?!\d+/).*@", re.DOTALL)
#: The signature in a PEERCRON_TOKEN. The second form is a token that has lost its beginning where a text was cut.
_RUN_TOKEN = lazy_pattern(r"(?<=pcr_run_)[0-9a-f]+|[0-9a-f]{40}(?=_\d+_)")
_WITH_ENDING = lazy_pattern(r"pcr_[0-9a-f]{40}(?:\.|.*pin_)")


def has_ending(token: str) -> bool:
    """Return whether an access token goes on with a pin, whole or damaged.

    >>> has_ending(f"pcr_{'0f' * 20}.pi"), has_ending(f"pcr_{'0f' * 20}")
    (True, False)
    """
    return _WITH_ENDING.match(token) is not None


def without_passwords(text: str, placeholder: str = "***") -> str:
    """Replace the password of each URL in a text.

    >>> without_passwords("cannot reach https://ann:p@ss@db:8400/a@b or http://db:80/@ann")
    'cannot reach https://ann:***@db:8400/a@b or http://db:80/@ann'
    """
    return _IN_URL.sub(rf"\1{placeholder}@", text) if "@" in text else text


def shown_address(address: str) -> str:
    """Replace the password of one address, which may be malformed or lack its scheme.

    >>> shown_address("ann:my secret@db:8400"), shown_address("http://ann@db:8400")
    ('ann:***@db:8400', 'http://ann@db:8400')
    """
    return _IN_ADDRESS.sub(r"\1***@", address)


def without_run_tokens(text: str) -> str:
    """Make each PEERCRON_TOKEN in a text useless.

    >>> without_run_tokens(f"PEERCRON_TOKEN=pcr_run_{'0f' * 20}_42_7f/1")
    'PEERCRON_TOKEN=pcr_run_***_42_7f/1'
    """
    return _RUN_TOKEN.sub("***", text)
