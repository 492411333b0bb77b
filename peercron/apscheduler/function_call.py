"""The job class that calls a function of the application. The param `call` names the function and its arguments."""

from __future__ import annotations

import inspect
import json
from datetime import date, datetime, timedelta
from operator import attrgetter
from typing import Any, Final

from peercron.jobs import Job, PlainRunContext
from peercron.jobs.class_loader import import_user_module

#: The param that tells the job which function to call, and with which arguments.
PARAM: Final = "call"
#: Names of the optional params that give the earliest and the latest slot in which the function is called.
START, END = "start", "end"
#: A value without a JSON type, such as a datetime, is encoded as a JSON object with these two keys.
TYPE, VALUE = "$type", "value"


class FunctionCall(Job):
    """Calls the function that the param `call` names."""

    abstract = True  # not a job itself: each stored job uses this class, with a param `call` of its own

    def run(self, ctx: PlainRunContext) -> None:
        """Import the function, and call it with its arguments. If it returns a coroutine, run that to completion.

        Does nothing in a slot before `start_date` or after `end_date`.
        """
        start, end = ctx.params.get(START), ctx.params.get(END)
        if (start and ctx.slot < datetime.fromisoformat(start)) or (end and ctx.slot > datetime.fromisoformat(end)):
            return
        call = json.loads(ctx.params[PARAM], object_hook=_restore)
        function = _find(call["function"])
        returned = function(*call["args"], **call["kwargs"])
        if inspect.iscoroutine(returned):
            import asyncio

            asyncio.run(returned)


def _find(target: str) -> Any:
    module, _, name = target.partition(":")
    return attrgetter(name)(import_user_module(module))


def _restore(found: dict[str, Any]) -> Any:
    if found.keys() != {TYPE, VALUE}:
        return found
    value = found[VALUE]
    match found[TYPE]:
        case "datetime":
            return datetime.fromisoformat(value)
        case "date":
            return date.fromisoformat(value)
        case "timedelta":
            return timedelta(seconds=value)
        case "dict":  # a dictionary with non-string keys
            return {tuple(key) if isinstance(key, list) else key: each for key, each in value}
        case target:
            return _find(target)(**value)
