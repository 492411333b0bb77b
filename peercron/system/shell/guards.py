"""Lets a line of a crontab exit with NOT_NOW_EXIT_CODE if it would fail only because a guard says "not now".

A guard is a command that only answers a question, or a lock that is busy. It counts if no work stands before it, if
one answer leads to work, and if the other one leads to a failure of the line with no further command:

    [ -e flag ] && report   becomes   { [ -e flag ] || exit $(($?==1?119:$?)); } && report
    flock -n lock report    becomes   flock -E 119 -n lock report

The additions have no word but `exit`, because `pgrep -f` and `ps` see the line. All else stays as it is.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from functools import cache, lru_cache
from getopt import GetoptError, getopt
from itertools import dropwhile
from typing import Final, NamedTuple

from peercron.core.model.task_kinds import NOT_NOW_EXIT_CODE
from peercron.first_use import lazy_pattern
from peercron.system.shell.grammar import Command, Pipeline, Unreadable, Word, pipelines_of
from peercron.system.shell.words import OUTPUT, SH_LIKE

#: A longer line stays as it is, because a node must not pause for long. Debian's cron takes 998 bytes.
LINE_CHARS_MAX: Final = 1200
#: Limits how many shells deep a guard is found, as in `flock lock sh -c '…'`.
SHELLS_MAX: Final = 3
_CACHED_LINES_MAX: Final = 1024

#: Maps each command that only answers a question to its exit codes for "no". Any other code is an error.
QUESTIONS: Final = {
    **dict.fromkeys(("[", "[[", "((", "test", "expr", "cmp", "grep", "egrep", "fgrep"), (1,)),
    **dict.fromkeys(("pgrep", "pidof", "which", "hash", "on_ac_power"), (1,)),
    **dict.fromkeys(("command -v", "type"), (1, 127)),  # bash and dash
    "mountpoint": (32,),
    "systemctl is-active": (3,),
}
#: These may supply what a question looks at, in a substitution or a pipe. Any other program there is work.
_SOURCES: Final = lazy_pattern(
    "date|cal|ncal|hostname|uname|id|whoami|who|uptime|nproc|free|ps|ss|netstat|ip|mount|findmnt|df|du|ls|stat|find"
    "|readlink|cat|head|tail|wc|cut|tr|sort|uniq|awk|sed|jq|bc|echo|printf|true"
)
#: These are no work, so a guard may follow them. "" has only assignments or redirections.
_PREPARATIONS: Final = lazy_pattern(
    r"(?:cd|\.|source|export|unset|umask|ulimit|sleep|mkdir -p|true|:)(?: .*)?|exec"
    r"|set(?: [-+][aefu]*(?:o (?:errexit|nounset|pipefail))?)+|"
)
_LOCKS_DESCRIPTOR: Final = lazy_pattern(r"flock(?: -[-a-z]+| [0-9.]+)* [0-9]+")
_FLOCK_SWITCHES: Final = "shared exclusive nonblocking nb close no-fork verbose"
#: These start the command behind their arguments, and pass on its exit code. Each has its short and long options in the
#: form of `getopt`, and the number of its operands.
_WRAPPERS: Final = {
    "chronic": ("", "", 0),
    "env": ("iu:", "", 0),
    "exec": ("", "", 0),
    "flock": ("sexnoFw:E:", f"{_FLOCK_SWITCHES} timeout= wait= conflict-exit-code=", 1),
    "ionice": ("c:n:t", "class= classdata= ignore", 0),
    "nice": ("n:0123456789", "adjustment=", 0),
    "nohup": ("", "", 0),
    "sudo": ("u:g:EHn", "user= group=", 0),
    "timeout": ("k:s:v", "kill-after= signal= foreground preserve-status verbose", 1),
}
_GIVES_UP: Final = frozenset(("-n", "--nb", "--nonblocking", "-w", "--timeout", "--wait"))
_OWN_EXIT_CODE: Final = frozenset(("-E", "--conflict-exit-code"))
_FIND_ACTIONS: Final = frozenset(("-delete", "-exec", "-execdir"))
#: In any other folder, a program with the name of a guard is the user's own.
_SYSTEM_FOLDER: Final = lazy_pattern(r"^(?:/usr)?/s?bin/")
_ASSIGNMENT: Final = lazy_pattern(r"[A-Za-z_][A-Za-z0-9_]*=")
_SHELL_OPTIONS: Final = lazy_pattern(r"(?:-[elu]+ |--login )*-[elu]*c[elu]*")
_EXIT_CODE: Final = lazy_pattern(r"\$\{?\?")
_EXIT: Final = lazy_pattern(r"exit(?: (?:\$\{…\}\?|([0-9]{1,3})))?")


class _Next(Enum):
    """The sequel of an answer. A number in its place says that the shell exits with that code at once."""

    #: The shell ends with the exit code of the answer, and runs nothing more.
    END = auto()
    WORK = auto()
    OTHER = auto()


class _Edit(NamedTuple):
    start: int
    end: int
    text: str


def with_guards(argv: Sequence[str], *, changes_flock: bool = True) -> list[str]:
    """Return a command that does the same as `SHELL -c LINE`, but exits with NOT_NOW_EXIT_CODE if a guard says no.

    Returns any other command as it is. Without `changes_flock`, flock is no guard; see `flock_takes_exit_code`.

    >>> with_guards(["/bin/sh", "-c", "cd /srv && nice flock -n lock report"])
    ['/bin/sh', '-c', 'cd /srv && nice flock -E 119 -n lock report']
    """
    words = list(argv)
    if (at := _place_of_line(words)) and len(words[at]) <= LINE_CHARS_MAX:
        words[at] = _guarded_line(os.path.basename(words[0]), words[at], changes_flock)
    return words


@cache
def flock_takes_exit_code() -> bool:
    """Return whether the flock of this host knows -E. That of BusyBox, as on Alpine, would refuse to run."""
    return os.path.basename(os.path.realpath("/usr/bin/flock")) != "busybox"


def _place_of_line(words: Sequence[str]) -> int:
    """Return the index of LINE in `sh -c LINE`, or 0 for any other command."""
    if not words or os.path.basename(words[0]) not in SH_LIKE:
        return 0
    at = next((at for at, word in enumerate(words) if at and not word.startswith("-")), 0)
    return at if _SHELL_OPTIONS.fullmatch(" ".join(words[1:at])) else 0


@lru_cache(maxsize=_CACHED_LINES_MAX)
def _guarded_line(shell: str, line: str, changes_flock: bool) -> str:
    return _Line(shell, line, changes_flock, SHELLS_MAX).guarded(_Next.END)


class _Line(NamedTuple):
    shell: str
    text: str
    changes_flock: bool
    shells_left: int

    def guarded(self, after_success: _Next | int) -> str:
        try:
            pipelines = pipelines_of(self.text) if self.shells_left else []
        except Unreadable:
            return self.text
        parts, at = [], 0
        for edit in sorted(self._edits(pipelines, after_success, _Next.END), key=lambda edit: edit.start):
            parts += [self.text[at : edit.start], edit.text]
            at = edit.end
        return "".join([*parts, self.text[at:]])

    def _edits(self, pipelines: list[Pipeline], success: _Next | int, failure: _Next | int) -> Iterator[_Edit]:
        """Yield the edits for the guards of a list up to its first work. The arguments say what follows the list."""
        foreground = pipelines[:-1] if success is _Next.END else pipelines
        if any(each.joint == "&" for each in foreground):
            return  # the exit code of the background would stand for a run in which other commands work
        for pipeline, (yes, no) in zip(pipelines, self._sequels(pipelines, success, failure), strict=True):
            *sources, last = pipeline.commands
            works = self._works(pipeline)
            if not all(map(self._only_reads, sources)):
                return
            if not works and (codes := self._codes_for_no(last)):
                if yes is _Next.WORK and _fails(no):
                    yield from _exit_on_failure(pipeline, (1,) if pipeline.is_negated else codes, no)
                elif no is _Next.WORK and _fails(yes) and yes is not _Next.END and not pipeline.is_negated:
                    yield from _enclosed(pipeline, f"&& exit {NOT_NOW_EXIT_CODE}")
            elif _fails(no) and not pipeline.is_negated and (edits := list(self._inner_edits(last, yes))):
                enclosure = [] if no is _Next.END else _exit_on_failure(pipeline, (NOT_NOW_EXIT_CODE,), no)
                yield from (*enclosure[:1], *edits, *enclosure[1:])
            if works:
                return

    def _sequels(
        self, pipelines: list[Pipeline], success: _Next | int, failure: _Next | int
    ) -> list[tuple[_Next | int, _Next | int]]:
        """Return for each pipeline of a list what follows its success, and what follows its failure."""
        sequels = [(success, failure)]
        for pipeline, following in zip(pipelines[-2::-1], pipelines[:0:-1], strict=True):
            yes, no = sequels[-1]
            then = self._as_sequel(following, yes, no)
            if pipeline.joint == "&&":
                sequels.append((then, no))
            elif pipeline.joint == "||":
                sequels.append((yes, then))
            else:  # `exit 1` after both answers is not the fault of a guard
                then = then if isinstance(then, _Next) else _Next.OTHER
                sequels.append((then, then))
        return sequels[::-1][: len(pipelines)]

    def _as_sequel(self, pipeline: Pipeline, yes: _Next | int, no: _Next | int) -> _Next | int:
        first, *others = pipeline.commands
        if found := _EXIT.fullmatch(_summary(first)):
            if others or first.redirections or first.substitutions or pipeline.joint == "&":
                return _Next.OTHER
            return int(found[1]) % 256 if found[1] else _Next.END
        return _Next.OTHER if self._only_asks(pipeline) and _Next.WORK not in (yes, no) else _Next.WORK

    def _inner_edits(self, command: Command, success: _Next | int) -> Iterator[_Edit]:
        """Yield the edits with which a group, a lock or an inner shell itself ends with NOT_NOW_EXIT_CODE."""
        success = success if isinstance(success, _Next) else _Next.OTHER
        if command.opener in ("(", "{"):
            yield from self._edits(command.body, success, _Next.END)
        words, knows_shell = _without_assignments(command.words), "SHELL" not in self.text
        while words and (name := _name(words[0])) in _WRAPPERS:
            short, long, operands = _WRAPPERS[name]
            try:
                options, rest = getopt([word.value for word in words[1:]], short, long.split())
            except GetoptError:
                return
            program, words = words[0], words[len(words) - len(rest) + operands :]
            words = _without_assignments(words) if name in ("env", "sudo") else words
            knows_shell &= name != "sudo"
            if name != "flock":
                continue
            given = {option for option, _ in options}
            is_guard = given & _GIVES_UP and not given & _OWN_EXIT_CODE and (words or success is _Next.WORK)
            if is_guard and self.changes_flock:
                yield _Edit(program.end, program.end, f" -E {NOT_NOW_EXIT_CODE}")
            if len(words) == 2 and words[0].value in ("-c", "--command") and knows_shell:  # flock starts $SHELL
                yield from self._inner_line("sh", words[1], success)
        if at := _place_of_line([word.value for word in words]):
            yield from self._inner_line(os.path.basename(words[0].value), words[at], success)

    def _inner_line(self, shell: str, word: Word, success: _Next | int) -> Iterator[_Edit]:
        inner = _Line(shell, word.value, self.changes_flock, self.shells_left - 1)
        if word.is_verbatim and (text := inner.guarded(success)) != word.value:
            yield _Edit(word.start, word.end, shlex.quote(text))

    def _codes_for_no(self, command: Command) -> tuple[int, ...]:
        """Return the exit codes with which a command says no, or () if it is no question."""
        if command.opener == "((" and self.shell in ("sh", "ash", "dash"):
            return ()  # two subshells
        name, *arguments = _summary(command).split(" ")
        subject = next((each for each in arguments if name != "systemctl" or not each.startswith("-")), "")
        codes = QUESTIONS.get(name) or QUESTIONS.get(f"{name} {subject}", ())
        # bash also exits with 1 if a redirection fails.
        return codes if codes and not _opens_file(command) and self._expands_without_work(command) else ()

    def _only_asks(self, pipeline: Pipeline) -> bool:
        last = pipeline.commands[-1]
        return all(map(self._only_asks, last.body)) if last.body else bool(self._codes_for_no(last))

    def _only_reads(self, command: Command) -> bool:
        name, *arguments = _summary(command).split(" ")
        if name and not _SOURCES.fullmatch(name):
            return bool(self._codes_for_no(command))
        writes = _opens_file(command, but="<") or not _FIND_ACTIONS.isdisjoint(arguments)
        return not writes and self._expands_without_work(command)

    def _expands_without_work(self, command: Command) -> bool:
        return all(self._only_reads(each) for pipeline in command.substitutions for each in pipeline.commands)

    def _works(self, pipeline: Pipeline) -> bool:
        *sources, command = pipeline.commands
        if not all(map(self._only_reads, sources)):
            return True
        if command.opener in ("(", "{"):
            return any(map(self._works, command.body))
        summary = _summary(command)
        if _EXIT_CODE.search(self.text, pipeline.start, pipeline.end) and not _EXIT.fullmatch(summary):
            return True  # `cd /srv; [ $? = 0 ] && report` asks whether cd has failed
        prepares = _PREPARATIONS.fullmatch(summary) and (summary == "exec" or not _opens_file(command))
        is_idle = prepares or _EXIT.fullmatch(summary) or _LOCKS_DESCRIPTOR.fullmatch(summary)
        return not (self._expands_without_work(command) if is_idle else self._codes_for_no(command))


def _name(word: Word) -> str:
    return _SYSTEM_FOLDER.sub("", word.value)


def _without_assignments(words: list[Word]) -> list[Word]:
    return list(dropwhile(lambda word: not word.is_verbatim and _ASSIGNMENT.match(word.value), words))


def _summary(command: Command) -> str:
    """Return the name and the arguments of a command, with one blank between them and none inside."""
    words = _without_assignments(command.words)
    values = [_name(words[0]) or OUTPUT, *(word.value for word in words[1:])] if words else [command.opener]
    return " ".join(value.replace(" ", "_") for value in values)


def _opens_file(command: Command, but: str = "") -> bool:
    return any(
        operator != but and target != "/dev/null" and not (operator.endswith("&") and target in ("1", "2"))
        for operator, target in command.redirections
    )


def _fails(sequel: _Next | int) -> bool:
    return sequel not in (_Next.WORK, _Next.OTHER, 0)


def _exit_on_failure(pipeline: Pipeline, codes: tuple[int, ...], sequel: _Next | int) -> list[_Edit]:
    is_no = "||".join(f"$?=={code}" for code in codes)
    return _enclosed(pipeline, f"|| exit $(({is_no}?{NOT_NOW_EXIT_CODE}:{'$?' if sequel is _Next.END else sequel}))")


def _enclosed(pipeline: Pipeline, addition: str) -> list[_Edit]:
    return [_Edit(pipeline.start, pipeline.start, "{ "), _Edit(pipeline.end, pipeline.end, f" {addition}; }}")]
