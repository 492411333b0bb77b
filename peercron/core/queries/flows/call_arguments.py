"""The arguments of a call, as the params of its flow.

The flow keeps the call's item. The arguments that fit are in `Flow.params`, which each run copies and readers see.
A step gets the others, and those with a secret, only when its attempt starts.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Final, NamedTuple

from peercron.core.limits import PARAMS_BYTES_MAX, PARAMS_MAX
from peercron.core.model.flows import CallArguments
from peercron.core.model.params import Params, flaw, variable
from peercron.core.model.task_kinds import CommandTask
from peercron.core.names import POSITIONAL
from peercron.core.portable_text import is_printable, is_too_deep
from peercron.first_use import lazy_pattern

#: The arguments leave half of the room of params to the defaults of the steps.
SHOWN_MAX: Final = PARAMS_MAX // 2
SHOWN_BYTES_MAX: Final = PARAMS_BYTES_MAX // 2
#: `apply` asks this, so a change needs a new rule.
_SECRET_NAME: Final = lazy_pattern(
    r"PASSW|PASSPHRASE|SECRET|TOKEN|CREDENTIAL|(API|ACCESS|PRIVATE)_?KEY|(^|_)(AUTH|PASS|PIN|PW|PWD)($|_)",
    re.IGNORECASE | re.ASCII,
)
#: Matches the password of a URL. Its group has a key of JSON, or a name before `=`. `apply` asks this too.
_WITHIN_TEXT: Final = lazy_pattern(r'://[^/@:\s]*+:[^/@\s]++@|(?<![\w-])([\w-]++)(?:"\s*+:|=)', re.ASCII)
_SURROGATE: Final = lazy_pattern("[\ud800-\udfff]")


class Arguments(NamedTuple):
    """The arguments of a call by name."""

    #: Text as it is, and any other value as JSON.
    params: Params = ()
    #: The names of those that are JSON.
    json_names: tuple[str, ...] = ()
    #: The names of texts that are not valid Unicode. They are JSON too.
    broken_names: tuple[str, ...] = ()
    #: False: the call has further arguments, whose names or values are not known.
    is_complete: bool = True


@lru_cache(maxsize=16)  # each step and each part asks again
def read_arguments(call: CallArguments) -> Arguments:
    """Return the arguments in the item of a call. An item that is no JSON object has none.

    >>> read_arguments(CallArguments('{"*": [7, 8], "day": "mon", "dry": true}', ("n",)))[:2]
    ((('n', '7'), ('day', 'mon'), ('dry', 'true')), ('n', 'dry'))
    """
    try:
        fields = None if is_too_deep(call.item) else json.loads(call.item or "{}")
    except ValueError:
        fields = None
    if not isinstance(fields, dict):
        return Arguments(is_complete=not call.item.lstrip().startswith("{"))
    unnamed = fields.pop(POSITIONAL) if isinstance(fields.get(POSITIONAL), list) else []
    named = dict(zip(call.positional or (), unnamed, strict=False))
    values = named | {name: value for name, value in fields.items() if name not in named}
    return _as_params(values)._replace(is_complete=not unnamed or call.positional is not None)


def _as_params(values: Mapping[str, object]) -> Arguments:
    params, json_names, broken_names = [], [], []
    for name, value in values.items():
        if _SURROGATE.search(name):  # no parameter has such a name
            continue
        text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, separators=(",", ":"))
        if is_broken := bool(_SURROGATE.search(text)):
            text = json.dumps(value, separators=(",", ":"))
        params.append((name, text))
        json_names += [name] * (is_broken or not isinstance(value, str))
        broken_names += [name] * (is_broken and isinstance(value, str))
    return Arguments(tuple(params), tuple(json_names), tuple(broken_names))


def is_secret_name(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None


def _has_secret(name: str, text: str) -> bool:
    return is_secret_name(name) or any(not key or is_secret_name(key) for key in _WITHIN_TEXT.findall(text))


def shown_arguments(call: CallArguments) -> Params:
    """Return the arguments for `Flow.params`: the shortest that each kind of task can get, without secrets."""
    arguments, shown, room = read_arguments(call), dict[str, str](), SHOWN_BYTES_MAX
    for name, text in sorted(arguments.params, key=lambda pair: len(pair[1]))[: 2 * PARAMS_MAX]:
        size = len((name + text).encode())
        if len(shown) == SHOWN_MAX or size > room or variable(name) in shown or name in arguments.broken_names:
            continue
        if is_printable(text) and not (flaw(((name, text),), CommandTask()) or _has_secret(name, text)):
            shown[variable(name)], room = name, room - size
    names = set(shown.values())
    return tuple([pair for pair in arguments.params if pair[0] in names])
