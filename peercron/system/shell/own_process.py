"""Finds the searches for processes in which a job finds itself: `pgrep -f`, `pkill -f` and `ps | grep`.

They read whole command lines. That of a script has the path of its copy, and that of `sh -c` has the whole text:

    /bin/sh /var/tmp/peercron-run-…/bin/nightdump
    /bin/sh -c pgrep -f nightdump || nightdump

A search with an option or a pattern that this module does not know gets no note.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import islice
from typing import Final, NamedTuple

from peercron.core.expressions.patterns import matches, size_of
from peercron.core.reasons import ReasonError
from peercron.first_use import lazy_pattern
from peercron.system.shell.background import SH_LIKE
from peercron.system.shell.remote_commands import CHARACTERS_MAX, note_on_remote_work
from peercron.system.shell.scripts import DEFAULT_INTERPRETER, interpreter_of
from peercron.system.shell.words import TEXT_CHARS_MAX, Program, programs_in, shell_and_line

#: Only so many searches of a job are tried, with so many programs in a pipe, and only patterns of at most this size.
SEARCHES_MAX: Final = 10
PIPED_MAX: Final = 5
PATTERN_SIZE_MAX: Final = 100
_FOLDER: Final = "/var/tmp/peercron-run-…/bin"  # noqa: S108 - it is only compared
#: The advice takes the first of these names that no search finds.
_OTHER_NAMES: Final = ("job", "task")
_LONG_OPTIONS: Final = {"--full": "-f", "--count": "-c", "--ignore-case": "-i", "--list-full": "-a", "--quiet": "-q"}
_PS: Final = lazy_pattern(r"\bps ")
_SIGNAL: Final = lazy_pattern(r"-(?:\d+|[A-Z]{3,}\d?)")
_OWN_USER: Final = lazy_pattern(r"\$\{?(?:USER|LOGNAME|E?UID)\}?")
#: Matches a text that compares processes with its own, or keeps its own id for that.
_KNOWS_ITSELF: Final = lazy_pattern(r"""(?:=|-ne|-eq|-\w{0,3}v\w{0,3}) ?["^]{0,2}\$\$|\$\$"? (?:!?=|-ne|-eq)|getpid""")
#: Matches a command in a script of another language: as a list of words, or as a line for the shell.
_IN_CODE: Final = lazy_pattern(
    r"""(?P<list>["']p(?:grep|kill)["'],[^\])]*)|(?P<quote>["'`])(?P<line>(?:pgrep|pkill|ps) .*?)(?P=quote)"""
)


class _Filter(NamedTuple):
    #: In the syntax of `core.expressions.patterns`, for a whole line.
    pattern: str
    ignores_case: bool
    is_inverted: bool

    def keeps(self, line: str) -> bool:
        line = line[:CHARACTERS_MAX].replace("\n", " ")
        return matches(self.pattern, line.lower() if self.ignores_case else line) != self.is_inverted


class _Search(NamedTuple):
    program: Program
    filters: list[_Filter]
    #: Whether it gives a number, from which its writer may have subtracted the job.
    counts: bool
    #: Whether its output has the line of one of its own greps, wherever it runs.
    finds_grep: bool = False

    def finds(self, command_line: str) -> bool:
        line = f"… {command_line}" if self.program.name == "ps" else command_line
        return all(each.keeps(line) for each in self.filters)


@lru_cache(maxsize=16)  # many jobs of a file may share a long script
def note_on_own_process(*, shell: str, argv: tuple[str, ...], script: str, name: str, has_own_name: bool) -> str:
    """Return what `plan` says about a task that finds itself, or "". A task has one of the first three arguments.

    `name` is that of the copy of its script, if it has or gets one. `has_own_name`: the name is not that of the job.
    """
    words = (DEFAULT_INTERPRETER, "-c", shell) if shell else argv
    program, text = (interpreter_of(script)[0].rpartition("/")[2], script) if script else shell_and_line(words)
    may_search = "pgrep" in text or "pkill" in text or ("grep" in text and _PS.search(text))
    if not may_search or _KNOWS_ITSELF.search(text) or note_on_remote_work(argv):
        return ""
    programs = list(programs_in(text) if program in SH_LIKE else _programs_in_code(text))
    searches = list(islice(_searches(programs), SEARCHES_MAX))
    if script and not has_own_name:  # nobody has chosen the name, so no count allows for it
        searches = [each for each in searches if each.counts or not each.finds_grep]
    else:
        searches = [each for each in searches if not each.counts and not each.finds_grep]
    start = f"{' '.join(interpreter_of(script))} {_FOLDER}/"
    searches = [each for each in searches if not each.finds(f"{start}…")]  # no name would help these
    free = (each for each in (name, *_OTHER_NAMES) if not any(search.finds(start + each) for search in searches))
    if (other := next(free, None)) is None:
        return ""
    advice = f'set script_name = "{other}"'
    for search in searches:
        what = f"`{search.program.name}` finds"
        if script and search.finds(start + name):
            return f"line {search.program.line}: {what} this script itself, because its copy is named {name}; {advice}"
        # Most shells become their last command. The dash of Debian and Ubuntu waits for it.
        is_last = search.program is programs[-1] and not search.program.is_nested
        if not script and search.finds(" ".join(words)) and (not is_last or program in ("sh", "dash")):
            return (
                f"{'on Debian and Ubuntu, ' * is_last}{what} the shell that runs this text, because the text is in "
                f"its command line; move it into `script`{f', and {advice}' * (other != name)}"
            )
    return ""


def _programs_in_code(script: str) -> Iterator[Program]:
    for number, line in enumerate(script[:TEXT_CHARS_MAX].split("\n"), 1):
        if line.lstrip().startswith(("#", "//")) or not (found := _IN_CODE.search(line[:CHARACTERS_MAX])):
            continue
        if found["list"]:
            name, *arguments = re.findall(r"""["']([^"']*)["']""", found["list"])
            yield Program(name, arguments, number)
        else:
            yield from (each._replace(line=number) for each in programs_in(found["line"]))


def _searches(programs: Sequence[Program]) -> Iterator[_Search]:
    for index, program in enumerate(programs):
        if program.name not in ("pgrep", "pkill", "ps"):
            continue
        piped = [program]
        while piped[-1].is_piped and len(piped) < PIPED_MAX and index + len(piped) < len(programs):
            piped.append(programs[index + len(piped)])
        greps = [each for each in piped[1:] if each.name == "grep"]
        parsed = [_options_and_operands(each.arguments) for each in greps]
        counts = piped[-1].name == "wc" or any("c" in options for options, _ in parsed)
        if program.name == "ps":
            filters = [_filter(*each, known="cEiqsvw") for each in parsed if _lists_command_lines(program.arguments)]
        else:
            options, operands = _options_and_operands(program.arguments)
            is_plain = "f" in options and not any("v" in each for each, _ in parsed)
            filters = [_filter(f"{options}E", operands, known="acEefilnoq") if is_plain else None]
            counts |= "c" in options
        if None not in filters and any(each and not each.is_inverted for each in filters):
            search = _Search(program, list(filter(None, filters)), counts)
            of_greps = (" ".join(["grep", *each.arguments]) for each in greps if program.name == "ps")
            yield search._replace(finds_grep=any(map(search.finds, of_greps)))


def _options_and_operands(arguments: Sequence[str]) -> tuple[str, list[str]]:
    """Return the letters of the options of pgrep or grep, and their other arguments."""
    letters, operands, rest = "", list[str](), (_LONG_OPTIONS.get(word, word) for word in arguments)
    for word in rest:
        if word in ("--signal", "-u"):
            value = next(rest, "")
            letters += "u" * (word == "-u" and not _OWN_USER.fullmatch(value))
        elif not word.startswith("-"):
            operands.append(word)
        elif not _SIGNAL.fullmatch(word):
            letters += word[1:]
    return letters, operands


def _lists_command_lines(arguments: Sequence[str]) -> bool:
    """Return whether ps lists the processes without a terminal too, and each with its arguments."""
    text = " ".join(arguments)
    if found := re.fullmatch(r"(?:-[eA]|-?a?x)w* ?-?o ?([a-z,=]+)", text):
        return bool({"args", "cmd", "command"} & set(re.split("[,=]", found[1])))
    letters = set(text) - set("- w")
    if "x" in letters:
        return letters <= set("auxf")
    return text.startswith("-") and letters <= set("eAfFl") and bool(letters & set("eA") and letters & set("fF"))


def _filter(options: str, operands: Sequence[str], *, known: str) -> _Filter | None:
    """Return the filter for a pattern, or None if it has other than `known` options, a variable or unknown syntax."""
    if len(operands) != 1 or not set(options) <= set(known):
        return None
    text = operands[0].lower() if "i" in options else operands[0]
    inner = text.removeprefix("^").removesuffix("$")
    if "$" in inner or ("E" not in options and re.search("[|+?(){}]", inner)):
        return None
    before, after = (r"(.*\W)?", r"(\W.*)?") if "w" in options else (".*", ".*")
    pattern = f"{before * (not text.startswith('^'))}({inner}){after * (not text.endswith('$'))}"
    try:
        return _Filter(pattern, "i" in options, "v" in options) if size_of(pattern) <= PATTERN_SIZE_MAX else None
    except ReasonError:
        return None
