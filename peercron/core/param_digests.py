"""How an attempt learns whether the cluster has its defaults; see `queries.flows.signature_defaults`."""

from __future__ import annotations

import json
from hashlib import blake2b
from typing import Final

#: The variable with the digest of the defaults that the cluster has. Without it, the attempt reports none.
KNOWN_DEFAULTS: Final = "PEERCRON_KNOWN_DEFAULTS"
#: The same for a later step that no import declares. It reports only the names of its parameters.
KNOWN_NAMES: Final = "PEERCRON_KNOWN_NAMES"
#: Precedes a taken param that the cluster knows only from an earlier attempt; see `queries.flows.signature_defaults`.
REPORTED: Final = "?"
#: This variable asks a call with later steps for the names of the arguments that its item has by position.
ASKS_POSITIONAL: Final = "PEERCRON_ASKS_POSITIONAL"
#: This variable is set if other jobs run after the attempt's job.
HAS_LATER_STEPS: Final = "PEERCRON_HAS_LATER_STEPS"


def digest_of(params: tuple[tuple[str, str], ...], other_names: tuple[str, ...] = ()) -> str:
    """Return a short text that is the same for the same params and names, in any order."""
    return blake2b(json.dumps([sorted(params), sorted(other_names)]).encode(), digest_size=16).hexdigest()
