"""Names the job of a crontab line after its command. A name is only a label, so the shell's syntax is read roughly."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator

SLUG_LENGTH_MAX = 40
#: The program is searched in so many characters of a command. Debian's cron refuses a longer command.
SEARCHED_CHARS_MAX = 1_000
#: A redirection, a separator of commands, or a word. Quotes are skipped, so that `bash -c '…'` shows its commands.
_TOKEN = re.compile(
    r"(?:\d?|&)[<>]+&?\s*[^\s;&|)]*|(?P<separator>\|\||[;&|()])|(?P<word>(?:\$\([^)]*\)|`[^`]*`|[^\s;&|()<>])+)"
)
#: Code of another language, as in `perl -e '…'`. It has no program to name.
_INLINE_CODE = re.compile(r"""(?:python|php|perl|ruby|node)[\d.]*\s+-[cer]\s+(?:'[^']*'|"[^"]*")""")
#: A command that only prepares the work, or decides whether it starts. A `|` ends the text if its output is piped.
_PREPARING = re.compile(
    r"(?:[.:]|\[\[?|cd|command|eval|exit|export|fi|mkdir|pushd|set|sleep|source|test|ulimit|umask|unset|workon"
    r"|\w+ (?:activate|use))(?: .*)?|(?:echo|printf|date)(?: .*)?(?<!\|)"
)
#: Words that start the program which follows them: keywords, wrappers and interpreters.
_STARTING = re.compile(
    r"[!{}]|if|then|else|exec|time|env|nice|ionice|nohup|setsid|chronic|timeout|flock|sudo|su|runuser|run"
    r"|bundle|poetry|pipenv|uv|(?:ba|da|k|z)?sh|(?:python|php|perl|ruby|node|java)[\d.]*"
)
#: An option, a number or a duration, a signal, or the assignment of a variable.
_SETTING = re.compile(r"-.*|\d[\d.]*[smhd]?|[A-Z]+|[\w.]+=.*|")
#: Wrappers whose first plain argument is a lock file or a user, and not the program.
_WITH_ARGUMENT = frozenset({"flock", "su"})
#: A subcommand and a long option. Other arguments stay out of a name, because they may be passwords.
_TELLING_ARGUMENTS = re.compile(r"(?:[a-z][a-z_:-]* )?(?:--[a-z-]+ )?")


def plain_slug(command: str) -> str:
    """Return the beginning of a command as a part of a name, without the folder of its first word.

    >>> plain_slug("/usr/bin/find /tmp -delete")
    'find-tmp-delete'
    """
    return _words(command)[:SLUG_LENGTH_MAX].strip("-") or "line"


def slugs(commands: Iterable[str]) -> dict[str, str]:
    """Return the `slug` of each command of a crontab, or its `plain_slug` if only that tells it from another."""
    pairs = {command: (slug(command), plain_slug(command)) for command in commands}
    counts = Counter(chosen for chosen, _ in set(pairs.values()))
    return {command: chosen if counts[chosen] == 1 else plain for command, (chosen, plain) in pairs.items()}


def slug(command: str) -> str:
    """Return `plain_slug`, unless that is cut before the program that does the work. Then begin with that program.

    >>> slug("source /home/shop/.bash_profile; cd /srv/shop/current && nice python manage.py clearsessions > log")
    'manage-py-clearsessions'
    >>> slug("cd /srv && ./backup.sh")
    'cd-srv-backup-sh'
    """
    plain = plain_slug(command)
    program, *arguments = next(filter(None, map(_from_program, _simple_commands(command))), [""])
    stem = program.rpartition("/")[2].partition(".")[0]
    if not _words(stem) or f"-{_words(program)}-" in f"-{plain}-":
        return plain
    telling = _TELLING_ARGUMENTS.match(" ".join([*arguments, ""]))
    return plain_slug(f"{program} {telling[0] if telling else ''}")


def _words(command: str) -> str:
    program, _, rest = command.partition(" ")
    return re.sub(r"[^A-Za-z0-9]+", "-", f"{program.rpartition('/')[2]} {rest}").strip("-").lower()


def _simple_commands(command: str) -> Iterator[list[str]]:
    """Yield the words of each simple command, without quotes and redirections, and with a `|` that follows it."""
    words: list[str] = []
    without_input_and_comment = re.split(r"(?<!\\)%|\s#", command[:SEARCHED_CHARS_MAX])[0]
    for token in _TOKEN.finditer(_INLINE_CODE.sub("python", without_input_and_comment)):
        if token["separator"]:
            yield words + ["|"] * (token[0] == "|")
            words = []
        elif token["word"]:
            words.append(token[0].strip("'\""))
    yield words


def _from_program(words: list[str]) -> list[str]:
    """Return the words of a simple command from its program on, or none if it only prepares the work."""
    has_argument = False
    for place, word in enumerate(words):
        program = word.rpartition("/")[2]
        if _SETTING.fullmatch(word):
            names_user = word == "-u" and words[place - 1].endswith(("sudo", "runuser"))
            has_argument = names_user or (has_argument and word != "-c")
        elif has_argument:
            has_argument = False
        elif _STARTING.fullmatch(program):
            has_argument = program in _WITH_ARGUMENT
        else:
            return [] if _PREPARING.fullmatch(" ".join([program, *words[place + 1 :]])) else words[place:]
    return []
