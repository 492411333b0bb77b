"""Names the job of a crontab line after its programs.

A name goes into alerts, metrics and logs, and an argument may be a password. So a word counts only where it is certain
to be a program, and the digits of a name do not depend on the arguments either.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from hashlib import blake2b

from peercron.system.shell.words import SH_LIKE, TEXT_CHARS_MAX, programs_in

PROGRAMS_NAMED_MAX = 3
SLUG_LENGTH_MAX = 40
#: So many wrappers before a program are followed, and so many shells inside each other.
NESTING_MAX = 8
#: The end of a name up to release 0.7.0, which has the beginning of the command before it.
_OLD_END = re.compile(r"-([0-9a-f]{6})(?:-\d{1,3})*$")
_PROGRAM = re.compile(r"\w[\w.+-]*", re.ASCII)
#: Text whose operators separate no commands: a URL, a test, arithmetic, an expansion, an array, a pattern, a quote.
_NO_COMMANDS = re.compile(
    r"""\w+://[^\s'"`;|)]*|\[\[ .*? \]\]|\(\(.*\)\)|\$\{[^}]*\}|[\w=!@*?+]\([^)]*\)|\bcase\s.*|\$'.*"""
)
_WITHOUT_OPERATORS = str.maketrans(dict.fromkeys(";&|()/", "_"))
#: `programs_in` skips these wrappers unless they have a folder, but not their options.
_SKIPPED = re.compile(r"(?<![^\s;&|(`])(?=(?:sudo|env|nice|time)(?:\s|$))")
#: Programs that prepare the work, or decide whether it starts. They name only a line that has no others.
_PREPARING = re.compile(
    r"cd|command|conda|date|dirname|echo|eval|exec|exit|export|false|hostname|mkdir|nvm|pgrep|printf|pushd|set|sleep"
    r"|source|test|trap|true|ulimit|umask|unset|wait|workon"
)
_KEYWORDS = frozenset({"case", "done", "esac", "fi", "for"})
_SCRIPT = re.compile(r"[\w./~${}-]+\.(?:js|php|pl|py|rb|sh)")
_LONG = r"--(?!command|split)[a-z-]+=\S*"
#: Wrappers and interpreters, each with the arguments that may stand before the program which it starts. After any other
#: option, the next word may be a value. The group `line` is an option that takes a line for the shell.
_WRAPPERS = {
    r"exec|nohup|setsid|chronic|time": r"(?:-[efpvw]+ )*+",
    r"env": r"(?:-i |-[uC] \S+ |\w+=\S* )*+",
    r"nice|ionice": rf"(?:-[cn] ?\S+ |-\d+ |-t |{_LONG} )*+",
    r"timeout": rf"(?:-[ks] ?\S+ |--foreground |--preserve-status |{_LONG} )*+\d\S* ",
    r"flock": rf"(?:-[enosux]*[wE] ?\S+ |-[enosuxF]+ |--nonblock |--nb |{_LONG} )*+[^-]\S* (?P<line>-c )?",
    r"sudo": rf"(?:-[EHin]*[gu] ?\S+ |-[EHin]+ |-- |{_LONG} |\w+=\S* )*+",
    r"su|runuser": r"-u \S+ (?:-- )?|(?:-l? |-s \S+ |[^-]\S* )*+(?P<line>-c )",
    r"bundle|pipenv|poetry|uv": r"(?:exec|run) ",
    "|".join(SH_LIKE): r"(?:-[eilux]+ |--login )*+(?P<line>-[eilux]*c )?",
    r"python[\d.]*": r"(?:-[BEIOmsSu]+ |-[WX] ?\S+ )*+",
    r"php[\d.]*": r"(?:-[fnq] |-[cd] ?\S+ )*+",
    r"perl|ruby|node": r"(?:-w )*+",
    r"java": r"(?:-[DX]\S+ )*+-jar ",
}


def name_of(command: str, shell: str, place: Sequence[str]) -> str:
    """Return the name for a line. `place` has what tells it from lines with the same programs, such as its schedule.

    >>> name_of("mysqldump -u shop -ptulip4garden shop | gzip > shop.gz", "sh", ["web1", "ann", "0 1 * * *"])[:-4]
    'mysqldump-gzip-'
    """
    digits = blake2b("\n".join(place).encode("utf-8", "surrogatepass"), digest_size=2).hexdigest()
    return f"{slug(command, shell)}-{digits}"


def slug(command: str, shell: str = "sh") -> str:
    """Return the programs of a command as a part of a name. `shell` is the name of the shell that reads it.

    >>> slug("source /home/shop/.bash_profile; cd /srv/shop && nice python manage.py clearsessions > log")
    'manage-py'
    """
    found = _programs(command, NESTING_MAX) if shell in SH_LIKE else _first_word(command)
    programs = [each for each in dict.fromkeys(found) if _PROGRAM.fullmatch(each) and each not in _KEYWORDS]
    named = [each for each in programs if not _PREPARING.fullmatch(each)][:PROGRAMS_NAMED_MAX] or programs[-1:]
    return re.sub(r"[^a-z0-9]+", "-", "-".join(named).lower())[:SLUG_LENGTH_MAX].strip("-") or "line"


def without_count(name: str) -> str:
    """Return a name without the count that tells lines with the same programs and the same place apart."""
    return re.sub(r"-\d{1,3}$", "", name)


def old_digits(command: str, place: Sequence[str]) -> str:
    """Return the digits by which a line finds a job that has an old name. They must not leave this process."""
    return blake2b("\n".join((*place, command)).encode("utf-8", "surrogatepass"), digest_size=3).hexdigest()


def digits_of_old_name(name: str) -> str:
    """Return the digits of a name in the form that imports up to release 0.7.0 gave, or "" for another name.

    >>> digits_of_old_name("curl-u-ann-secret-3fa2c1-2"), digits_of_old_name("curl-3fa2-2")
    ('3fa2c1', '')
    """
    return found[1] if (found := _OLD_END.search(name)) else ""


def _programs(line: str, depth: int) -> Iterator[str]:
    if not depth or not _is_whole(line):
        yield from _first_word(line)
        return
    line = _NO_COMMANDS.sub(lambda found: found[0].translate(_WITHOUT_OPERATORS), line)
    for program in programs_in(_SKIPPED.sub("/", line)):
        yield from _started([program.name, *program.arguments], depth)


def _is_whole(line: str) -> bool:
    """Return whether all quotes are closed. A % may have cut the line, and the rest of a quote is no command."""
    try:
        return len(line) <= TEXT_CHARS_MAX and bool(shlex.split(re.sub(r"""\s#[^"]*$""", "", line)))
    except ValueError:
        return False


def _first_word(line: str) -> list[str]:
    return [found[1]] if (found := re.match(r"\s*(?:[\w.~$/-]*/)?([\w.+-]+) ", f"{line[:TEXT_CHARS_MAX]} ")) else []


def _started(words: list[str], depth: int) -> list[str]:
    """Return the programs that do the work of a simple command."""
    name = ""
    for _ in range(NESTING_MAX):
        name, arguments = words[0].rpartition("/")[2], words[1:]
        if name.startswith("$") and arguments and _SCRIPT.fullmatch(arguments[0]):  # as in $PYTHON manage.py
            return [arguments[0].rpartition("/")[2]]
        before = next((before for names, before in _WRAPPERS.items() if re.fullmatch(names, name)), None)
        text = "".join(re.sub(r"\s|^$", "_", each) + " " for each in arguments)
        if before is None or (found := re.match(before, text)) is None:
            break
        words = arguments[found[0].count(" ") :]
        if words and found.groupdict().get("line"):
            return list(_programs(words[0], depth - 1)) or [name]
        if not words or re.search(r"^-|[\s=:]", words[0]):
            break
    return [name]
