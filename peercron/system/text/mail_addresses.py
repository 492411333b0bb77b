"""Checks the addresses of recipients of mail."""

from __future__ import annotations

from typing import Final

from peercron.first_use import lazy_pattern

#: An address, or the name of a local user.
_ADDRESS: Final = lazy_pattern(r"[^\s@,<>\"]+@(?:[^\s@,<>\"\[\]]+|\[[\w.:]+\])|[\w.-]+")


def invalid_address(addresses: str) -> str | None:
    """Return the first invalid address in a comma-separated list, or None if all addresses are valid.

    A list without any address is invalid too. In that case the whole text is returned.

    >>> invalid_address("ops@example.org, root,"), invalid_address("ops at example.org"), invalid_address(",")
    (None, 'ops at example.org', ',')
    """
    given = [stripped for address in addresses.split(",") if (stripped := address.strip())]
    return next((each for each in given if not _ADDRESS.fullmatch(each)), None if given else addresses)
