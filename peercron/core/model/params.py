"""Parameters of runs. A job has defaults, and the request or event that starts a run can replace them."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.limits import NAME_LENGTH_MAX, PARAMS_BYTES_MAX, PARAMS_MAX
from peercron.core.model.task_kinds import HttpTask, Task
from peercron.core.portable_text import is_printable, quoted
from peercron.core.reasons import coded
from peercron.first_use import dataclass, lazy_pattern

#: Parameters, each as (name, value).
Params = tuple[tuple[str, str], ...]

_NAME = lazy_pattern(r"[A-Za-z_][A-Za-z0-9_]*")


@dataclass(frozen=True, slots=True)
class DeclaredParam:
    """A param that a job accepts. Its default is in `Definition.params`."""

    name: str
    description: str = ""
    #: The only values that are allowed. Empty: all.
    choices: tuple[str, ...] = ()
    #: A regular expression that the whole value must match; see `expressions.patterns`. Empty: none.
    pattern: str = ""
    #: Whether each run needs a value that is not empty.
    required: bool = False


def flaw(params: Params, task: Task, level: int = rules.NEWEST) -> str:
    """Check the parameters for a run of `task`. Return the reason code of the first error, or "" if they are valid.

    >>> from peercron.core.model.task_kinds import CommandTask
    >>> from peercron.core.reasons import words
    >>> words(flaw((("day", "mon"), ("Day", "tue")), CommandTask(("true",))))
    'params.Day: another parameter would set the same environment variable, PEERCRON_PARAM_DAY'
    """
    if not params:
        return ""
    if len(params) > PARAMS_MAX:
        return coded("params_too_many", len(params), PARAMS_MAX)
    size = sum(len(text.encode("utf-8", "surrogatepass")) for pair in params for text in pair)
    if size > PARAMS_BYTES_MAX:
        return coded("params_too_large", size, PARAMS_BYTES_MAX)
    seen = set[str]()
    for name, value in params:
        if len(name) > NAME_LENGTH_MAX or _NAME.fullmatch(name) is None:
            return coded("param_name_invalid", quoted(name[:NAME_LENGTH_MAX], level))
        if variable(name) in seen:
            return coded("param_twice", name, variable(name))
        seen.add(variable(name))
        if "\0" in value:
            return coded("param_with_nul", name)
        if isinstance(task, HttpTask) and not is_printable(value, level):
            return coded("param_with_line_break", name)
    return ""


def merged(defaults: Params, given: Params) -> Params:
    """Return the `defaults` merged with the `given` parameters.

    A given parameter replaces the default of the same name. Names are compared without regard to case.

    >>> merged((("day", "mon"), ("size", "5")), (("DAY", "tue"),))
    (('size', '5'), ('DAY', 'tue'))
    """
    if not given:
        return defaults
    replaced = {variable(name) for name, _ in given}
    return (*[(name, value) for name, value in defaults if variable(name) not in replaced], *given)


def variable(name: str) -> str:
    """Return the name of the environment variable that contains a parameter.

    >>> variable("day")
    'PEERCRON_PARAM_DAY'
    """
    return f"PEERCRON_PARAM_{name.upper()}"
