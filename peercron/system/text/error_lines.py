"""Finds the error line: the line of a failed program's output that says why it failed.

Each row of the output gets a `Rank`, and the last row of the highest rank is the error line. So neither a stack trace,
nor a tool's summary, nor a clean-up hides the cause. No replicated data depends on these rules: they may change freely.

Every pattern is anchored, or has only bounded repeats. So the time is linear in the length of the output.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import IntEnum
from typing import Final, NamedTuple

from peercron.first_use import lazy_pattern
from peercron.system.text.terminal_text import shown_line

#: The error line is searched in this many bytes at the end of an output. Java's longest stack traces fit.
SEARCHED_BYTES_MAX: Final = 64 * 1024
#: After this many rows of ordinary output, the program has most likely got over an error. Trailers do not count.
PLAIN_ROWS_MAX: Final = 100
#: Precedes the error line in a tail that has lost the part of the output in which that line stands.
KEPT_MARK: Final = "... among them: "


class Rank(IntEnum):
    """How much a row says about a failure."""

    #: A stack frame, a hint, or the summary of a tool such as `make`.
    TRAILER = 0
    PLAIN = 1
    #: Says that something has failed, but not why: "backup failed". Or it may be the error of a clean-up.
    VAGUE = 2
    #: Looks like an error, and has a message.
    ERROR = 3
    #: An exception, or the words of a known cause.
    CAUSE = 4


class ErrorLine(NamedTuple):
    """The error line of an output. Without any text in the output, `text` is empty and `number` is 0."""

    text: str = ""
    #: Whether the line looks like an error and names a cause. Only then do equal lines mean equal failures.
    is_error: bool = False
    #: Number of the line in the output, from 1.
    number: int = 0


def _any_of(*patterns: str) -> re.Pattern[str]:
    return lazy_pattern("|".join(patterns), re.ASCII)


#: These match at the start of a row without its indentation.
_TRAILER: Final = _any_of(
    r"\W*+$",  # carets, braces and rules
    r"\.\.\. \d++ (?:bytes|more|common frames)",
    r"(?i:hint|note|help|detail|context|usage|suppressed):|LINE \d++:|Try '|For more information|\(Use `node ",
    r"at \S++(?: \(|$)|at (?:async|new) |File \"|Traceback \(most|(?:raise|throw) ",
    r"During handling of the above|The above exception was|Node\.js v\d|Require stack:",
    r"goroutine \d++ \[|created by |\[signal SIG|panic\(|[\w./*()-]++(?<=\))$|[\w./-]++\.[\w.*()]++(?:\{?0x|\.\.\.\))",
    r"stack backtrace:|Caused by:$|exit status \d++$",
    r"g?make(?:\[\d++\])?: (?:\*\*\* (?:\[|Waiting|Deleting)|Leaving|Entering|Target )",
    r"BEGIN failed--|Compilation failed in require|Execution of \S++ aborted",
    r"tar: (?:Exiting with failure|Error is not recoverable|Child returned|Error exit delayed)",
    r"Please make sure you have the correct access|and the repository exists",
    r"npm (?:error|ERR!)(?:$|  | (?:code|syscall|path|errno|command|A complete log|Log files|To see|Did you mean)\b)",
    r"(?:psql:\S++ )?ERROR:  current transaction is aborted",
    r"\++ ",  # the trace of `sh -x`
)
#: The texts of errno, and the words in which other programs give such causes. In lower case.
_CAUSE_WORDS: Final = _any_of(
    r"\b(?:no such |no space left|not permitted|denied|refused|reset by peer|timed out|unreachable|no route to host"
    r"|not found|does not exist|already (?:exists|in use)|file exists|(?:is|not) a directory|directory not empty"
    r"|read-only file|too many (?:open|levels|links)|too (?:large|long)|quota exceeded|broken pipe"
    r"|out of (?:memory|disk|space)|cannot allocate"
    r"|resource busy|temporarily unavailable|input/output error|bad file descriptor|stale file handle"
    r"|invalid argument|exec format error|text file busy|name or service not known|deadline exceeded"
    r"|unbound variable|parameter (?:null or )?not set|bad substitution|syntax error|division by"
    r"|unexpected e(?:of|nd)|(?:disk|is) full|is locked|deadlock|unauthorized|forbidden"
    r"|undefined (?:reference|symbol)|has expired|merge conflict|rejected)",
)
_ERROR_WORDS: Final = _any_of(
    r"(?<![\w/.-])(?i:error|fatal|panic|panicked|failed|failure|exception|critical|aborted|aborting"
    r"|cannot|can't|could not|couldn't|unable to|invalid|unrecognized)(?![\w/=-]|\.\w)",
    r"[A-Za-z0-9](?:Error|Exception)\b|^[^\s:]++:\d++:\d++: ",
    r"^curl: \(\d|^g?make(?:\[\d++\])?: \*\*\*| line \d{1,9}\.$|\b(?:Segmentation fault|Killed)\b",
)
_EXCEPTION: Final = _any_of(r"(?:\[cause\]: |\| |Caused by: )?[\w.$]*+(?:(?<=Error)|(?<=Exception))(?: \[\w++\])?: ")
_RAISED: Final = _any_of(r"(?:[a-z_]\w*+\.)*+[A-Za-z]\w*+(?:: |$)")
#: A row that calls itself harmless, or that counts no errors.
_HARMLESS: Final = _any_of(
    r"^.{0,40}?\b(?:DEBUG|INFO|NOTICE|WARN|(?i:warning))\b",
    r"(?i:(?:\b(?:level|severity)\"?[=:] ?\"?|\[)(?:debug|info|notice|warn))",
    r"[a-z]Warning: |\(ignored\)$|^Use of uninitialized|^Wide character| isn't numeric | on closed filehandle ",
    r"(?i:\b(?:0|no|without) (?:error|fail)|\b(?:error|failed|failure)\"?: ?(?:0|null|none|false)\b)",
)
_VAGUE: Final = _any_of(
    r"(?:\b(?i:failed|failure|aborted|aborting|exiting)|Error|Exception|ERROR)\W{0,4}$",
    r"(?i:\b(?:exit(?:ed)?|non-zero)(?: with)?(?: exit)? (?:code|status)|\bcommand failed|\bfailed (?:at|on) line)",
    r"(?i:\bfailed to [^:]{0,80}$|\berrors? occurred\W{0,4}$)",
    r"(?i:\bfailed[;.,] |\b\d{1,9} (?:errors?|failed|failures?)\b|\bgiving up|\bnot (?:complete|finish|succe))",
    r"^FAILED \(|^npm |^rsync error: |^fatal: Could not read from remote|^error: (?:aborting due|could not compile)",
    r"\b(?:Segmentation fault|Killed)\b",
)
#: The form in which the tools of Unix complain: "gzip: stdin: not in gzip format".
_COMPLAINT: Final = _any_of(r"[a-z][\w.+-]*+: [^\s:]++: \w")
_CLEAN_UP: Final = _any_of(r"(?:^|: )(?:rm|rmdir|kill|umount): ")
#: In the innermost frame of a Python traceback.
_CLEAN_UP_CALL: Final = _any_of(r"\b(?:os\.remove|unlink|rmdir|rmtree|rollback|release)\(")
_FRAME_LINES_MAX: Final = 8
#: The path of a job's script differs in each attempt. With it, equal failures would have different lines.
_SCRIPT_PATH: Final = _any_of(r"/tmp/peercron-script-[\w-]{1,40}/script", r"^/proc/\d{1,9}/fd/\d{3,5}(?=:)")  # noqa: S108
_SCRIPT_FOLDER: Final = _any_of(r"(?:/var/tmp|/tmp|/dev/shm)/peercron-run-[\w-]{1,40}/(?:bin/)?")


def find_error_line(output: str) -> ErrorLine:
    r"""Return the error line of an output, as a terminal shows it and without its indentation.

    >>> find_error_line("copying\ncp: error writing 'a': No space left on device\ncleaning up\n")
    ErrorLine(text="cp: error writing 'a': No space left on device", is_error=True, number=2)
    >>> find_error_line("3 invoices have no customer\nmake: *** [Makefile:2: check] Error 1\n")
    ErrorLine(text='3 invoices have no customer', is_error=False, number=1)
    """
    head = output.split("\n", 2)
    if len(head) > 2 and head[1].startswith(KEPT_MARK):  # it was found in more of the output than this tail has
        return find_error_line(head[1].removeprefix(KEPT_MARK))._replace(number=2)
    best, best_rank, plain_rows = ErrorLine(), -1, 0
    for number, text, rank in _ranked_from_end(output):
        plain_rows += rank is Rank.PLAIN
        # The cause of an error stands right before it, or it is none.
        if (rank is Rank.PLAIN and best_rank is Rank.ERROR) or plain_rows > PLAIN_ROWS_MAX:
            break
        if rank > best_rank:
            best, best_rank = ErrorLine(text, rank >= Rank.ERROR, number), rank
        if rank is Rank.CAUSE:
            break
    return best


def _ranked_from_end(output: str) -> Iterator[tuple[int, str, Rank]]:
    """Yield the number, the text and the rank of each row that is not blank."""
    lines, below = output.split("\n"), ""
    for at in reversed(range(len(lines))):
        frame = _python_frame_above(lines, at)
        is_clean_up = frame and _CLEAN_UP_CALL.search(frame)
        for row in filter(str.strip, reversed(shown_line(lines[at]).split("\n"))):
            text = _SCRIPT_PATH.sub("script", _SCRIPT_FOLDER.sub("", row.strip()))
            rank = _rank(text, is_indented=row[0].isspace())
            if frame and _RAISED.match(row):  # an exception of any name
                rank = Rank.VAGUE if is_clean_up else _rank(text, is_raised=True)
            if rank >= Rank.VAGUE and text.endswith(":") and below:
                # The message follows its heading, as after Rust's "panicked at main.rs:2:5:".
                text = f"{text} {below}"
                rank = max(Rank.VAGUE, _rank(text))
            yield at + 1, text, rank
            below = "" if _TRAILER.match(row.strip()) else row.strip()


def _python_frame_above(lines: list[str], at: int) -> str:
    """Return the frame of a Python traceback that ends right above this line, or "" if there is none."""
    if not lines[at].startswith(" "):
        for first in reversed(range(max(0, at - _FRAME_LINES_MAX), at)):
            if lines[first].startswith('  File "'):
                return "".join(lines[first:at])
            if not lines[first].startswith("    "):
                break
    return ""


def _rank(text: str, *, is_indented: bool = False, is_raised: bool = False) -> Rank:
    if _TRAILER.match(text):
        return Rank.TRAILER
    has_cause, is_raised = bool(_CAUSE_WORDS.search(text.lower())), is_raised or bool(_EXCEPTION.match(text))
    # An indented row is mostly source code, or a field of an exception.
    if is_indented and not is_raised and not (has_cause and text[-1] not in ",;'\"{"):
        return Rank.TRAILER
    is_error = is_raised or has_cause or _ERROR_WORDS.search(text)
    if not (is_error or _COMPLAINT.match(text)) or (not is_raised and _HARMLESS.search(text)):
        return Rank.PLAIN
    if not is_error or _CLEAN_UP.search(text) or (not has_cause and _VAGUE.search(text)):
        return Rank.VAGUE
    return Rank.CAUSE if has_cause or is_raised else Rank.ERROR


def shortened(line: str, chars_max: int) -> str:
    """Return a line of at most `chars_max` characters. The middle is left out, because the cause is often at the end.

    >>> shortened("cannot open /srv/exports/2026/03/orders.csv: Permission denied", 40)
    'cannot open /srv/exp…: Permission denied'
    """
    if len(line) <= chars_max:
        return line
    return f"{line[: chars_max // 2]}…{line[len(line) - (chars_max - 1) // 2 :]}"


def with_error_line(reason: str, line: str) -> str:
    """Return a reason with its error line, unless it ends with it: the reason of a Python job is its exception.

    >>> with_error_line("exit code 1", "disk full"), with_error_line("part '1' failed: Late: 1h", "shop.Late: 1h")
    ('exit code 1: disk full', "part '1' failed: Late: 1h")
    """
    without_module = re.sub(r"\A(?:\w+\.)+(?=[A-Z])", "", line)
    is_repeated = f": {reason}".endswith((f": {line}", f": {without_module}"))
    return reason if is_repeated else ": ".join(filter(None, [reason, line]))
