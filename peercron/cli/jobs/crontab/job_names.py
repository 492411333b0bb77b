"""Names the job of a crontab line after its command. A name is only a label, so the shell's syntax is read roughly."""

from __future__ import annotations

import re
from collections.abc import Iterator

SLUG_LENGTH_MAX = 40
#: A redirection, a separator of commands, or a word. Quotes are skipped, so that `bash -c '…'` shows its commands.
_TOKEN = re.compile(
    r"(?:\d?|&)[<>]+&?\s*[^\s;&|)]*|(?P<separator>[;&|()])|(?P<word>(?:\$\([^)]*\)|`[^`]*`|[^\s;&|()<>])+)"
)
#: Commands that only prepare the work, or decide whether it starts.
_PREPARING = frozenset(
    {".", ":", "[", "[[", "cd", "command", "eval", "export", "fi", "mkdir", "pushd", "set", "sleep", "source", "test",
     "ulimit", "umask", "unset", "workon"}
)  # fmt: skip
#: Words that start the program which follows them: keywords, wrappers and interpreters.
_STARTING = re.compile(
    r"[!{}]|if|then|else|exec|time|env|nice|ionice|nohup|setsid|chronic|timeout|flock|sudo|su|runuser|run"
    r"|bundle|poetry|pipenv|uv|(?:ba|da|k|z)?sh|(?:python|php|perl|ruby|node|java)[\d.]*"
)
#: An option, a number or a duration, or the assignment of a variable.
_SETTING = re.compile(r"-.*|\d[\d.]*[smhd]?|[\w.]+=.*|")
#: Wrappers whose first plain argument is a lock file or a user, and not the program.
_WITH_ARGUMENT = frozenset({"flock", "su"})


def plain_slug(command: str) -> str:
    """Return the beginning of a command as a part of a name, without the folder of its first word.

    >>> plain_slug("/usr/bin/find /tmp -delete")
    'find-tmp-delete'
    """
    return _words(command)[:SLUG_LENGTH_MAX].strip("-") or "line"


def slug(command: str) -> str:
    """Return `plain_slug`, unless that is cut before the program that does the work. Then begin with that program.

    >>> slug("source /home/shop/.bash_profile; cd /srv/shop/current && nice python manage.py clearsessions > log")
    'manage-py-clearsessions'
    >>> slug("cd /srv && ./backup.sh")
    'cd-srv-backup-sh'
    """
    work = next(filter(None, map(_from_program, _simple_commands(command))), None)
    if work is None or len(_words(command[: work[0].end()])) <= SLUG_LENGTH_MAX:
        return plain_slug(command)
    return plain_slug(" ".join(word[0] for word in work))


def _words(command: str) -> str:
    program, _, rest = command.partition(" ")
    return re.sub(r"[^A-Za-z0-9]+", "-", f"{program.rpartition('/')[2]} {rest}").strip("-").lower()


def _simple_commands(command: str) -> Iterator[list[re.Match[str]]]:
    """Yield the words of each simple command, without its redirections."""
    words: list[re.Match[str]] = []
    for token in _TOKEN.finditer(re.split(r"(?<!\\)%|\s#", command)[0]):
        if token["separator"]:
            yield words
            words = []
        elif token["word"]:
            words.append(token)
    yield words


def _from_program(words: list[re.Match[str]]) -> list[re.Match[str]]:
    """Return the words of a simple command from its program on, or none if it only prepares the work."""
    has_argument = False
    for place, word in enumerate(words):
        text = word[0].strip("'\"")
        program = text.rpartition("/")[2]
        if _SETTING.fullmatch(text):
            has_argument = has_argument or (text == "-u" and words[place - 1][0].endswith(("sudo", "runuser")))
        elif has_argument:
            has_argument = False
        elif _STARTING.fullmatch(program):
            has_argument = program in _WITH_ARGUMENT
        else:
            return [] if program in _PREPARING or not _words(text) else words[place:]
    return []
