"""The header in which the worker of an application names its code. A member of 0.7.0 would refuse a field for that."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import Final
from urllib.parse import parse_qsl, urlencode

CODE_HEADER: Final = "Peercron-Code"
#: A header with more modules could be too long. Those are imported without a comparison.
MODULES_MAX: Final = 40
#: Limits of the name of a module and of a digest.
MODULE_CHARS_MAX, DIGEST_CHARS_MAX = 128, 32


def encode_code(worker_id: str, digests: Mapping[str, str]) -> str:
    """Return the value for a worker and the digests of its modules. That of a module that has failed is empty.

    >>> decode_code(encode_code("web.1", {"shop": "ab", "mail": ""}))
    ('web.1', {'shop': 'ab', 'mail': ''})
    """
    return f"{worker_id} {urlencode(list(islice(digests.items(), MODULES_MAX)))}"


def decode_code(value: str) -> tuple[str, dict[str, str]]:
    """Return the id of the worker, and the digests by module. Malformed pairs are left out."""
    worker_id, _, rest = value.partition(" ")
    pairs = parse_qsl(rest, keep_blank_values=True)[:MODULES_MAX]
    return worker_id, {
        module: digest
        for module, digest in pairs
        if len(module) <= MODULE_CHARS_MAX
        and len(digest) <= DIGEST_CHARS_MAX
        and (module + digest).isprintable()
        and not {" ", "@"} & {*module, *digest}
    }
