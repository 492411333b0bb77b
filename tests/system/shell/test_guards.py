"""A guard that says "not now" gives its line one exit code, and changes nothing else. Real shells run both lines."""

import errno
import fcntl
import os
import random
import re
import shutil
import signal
import subprocess
from collections import Counter
from typing import NamedTuple

import pytest

from peercron.core.model.task_kinds import NOT_NOW_EXIT_CODE
from peercron.system.shell import guards
from peercron.system.shell.guards import LINE_CHARS_MAX, flock_takes_exit_code, with_guards
from peercron.system.shell.piped_input import command_with_input, script_with_input
from peercron.system.shell.redirections import with_bash

#: Each of these programs notes its call in the file `calls`, and exits with its last argument.
STUBS = ("work", "pidof", "sleep", "mountpoint", "systemctl", "on_ac_power")
STUB = """#!/bin/sh
for code; do :; done
echo "${0##*/} $code" >> "$HOME/calls"
[ "${0##*/}" = work ] && echo "out $*" && echo "error $*" >&2
exit "$code"
"""
#: Drops its option -u NAME.
SUDO = '#!/bin/sh\nshift 2\nexec "$@"\n'


class Result(NamedTuple):
    code: int
    stdout: bytes
    stderr: bytes
    files: dict[str, str]


class Host:
    """A folder with the files `flag` and `env`, and a lock `busy` that another process holds."""

    def __init__(self, folder, shell):
        self.shell, self.home, self.bin = shell, folder / "home", folder / "bin"
        self.home.mkdir()
        self.bin.mkdir()
        for name, text in {**dict.fromkeys(STUBS, STUB), "sudo": SUDO, "test": STUB}.items():
            (self.bin / name).write_text(text)
            (self.bin / name).chmod(0o755)
        (self.home / "flag").write_text("yes\n")
        (self.home / "env").write_text("A=1\n")

    def run(self, argv):
        environment = {"PATH": f"{self.bin}:{os.defpath}", "HOME": str(self.home), "SHELL": self.shell}
        done = subprocess.run(
            with_bash(argv, *argv), cwd=self.home, env=environment, input=b"", capture_output=True, check=False
        )
        files = {path.name: path.read_text() for path in self.home.iterdir()}
        for name in files.keys() - {"flag", "env", "busy"}:
            (self.home / name).unlink()
        return Result(done.returncode, done.stdout, done.stderr, files)

    def compare(self, line):
        """Run a line with and without the change. Return whether it says "not now", and what it did without."""
        argv = [self.shell, "-c", line]
        before, after = self.run(argv), self.run(with_guards(argv))
        assert after[1:] == before[1:], line
        assert after.code == before.code or (after.code == NOT_NOW_EXIT_CODE and before.code != 0), line
        return after.code == NOT_NOW_EXIT_CODE, before


@pytest.fixture(params=["dash", "bash"])
def host(request, tmp_path):
    if not (shell := shutil.which(request.param)) or not shutil.which("flock") or not flock_takes_exit_code():
        pytest.skip(f"needs {request.param} and the flock of util-linux")
    host = Host(tmp_path, shell)
    with (host.home / "busy").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield host


def test_no_common_failure_of_the_work_looks_like_a_guard():
    of_conventions = {
        "small codes, sysexits.h, curl and daemontools": range(114),
        "shells and timeout": range(124, 128),
        "signals": [128 + number for number in range(1, signal.NSIG)],
        "negative errno": [256 - number for number in errno.errorcode],
        "HTTP statuses": [status % 256 for status in range(400, 600)],
    }
    assert [name for name, codes in of_conventions.items() if NOT_NOW_EXIT_CODE in codes] == []


#: Each question with the answer yes, with the answer no, and with an error.
QUESTIONS = [
    ('[ "$(date +%u)" != 8 ]', '[ "$(date +%u)" = 8 ]', "[ x -eq 1 ]"),
    ("test `date +%d` -le 31", "test `date +%d` -gt 31", "test 1 -foo 2"),
    ("/usr/bin/test -e flag", "/usr/bin/test -e flag -a \\! -d .", "/usr/bin/test 1 -eq"),
    ("[ $((1 + ($(echo 3) % 2))) = 2 ]", "[ $(( $(date +%s) / 86400 % 1 )) = 1 ]", "[ $((1 / 0)) = 1 ]"),
    ('[ "${A:-a b}" ]', "[ -n \"$(find . -name 'a)' | head -1)\" ]", '[ "${A?}" ]'),
    ("grep -q yes flag", "LC_ALL=C grep no flag >/dev/null 2>&1", "grep -q no missing"),
    ("date +%d | grep -q '^[0-3]'", "cat flag | tr a b | grep -qE 'a|b'", "grep -q yes < missing"),
    ("expr 1 + 1 >/dev/null", "expr `date +%W` \\* 0 >/dev/null", "expr 1 +"),
    ("command -v work", "command -v missing &>/dev/null", "command -v work > missing/log"),
    ("which work", "which missing", "which -Z 2>/dev/null"),
    ("type work", "type missing", "type work > missing/log"),
    ("! cmp -s flag env", "cmp -s flag env", "cmp flag missing"),
    ("! pidof 1", "! pidof 0", "pidof 2"),
    ("mountpoint -q 0", "mountpoint -q 32", "mountpoint -q 1"),
    ("systemctl is-active 0", "systemctl -q is-active 3", "systemctl is-active 1"),
    ("on_ac_power 0", "on_ac_power 1", "on_ac_power 255"),
    ("{ pidof 1 || pidof 0; }", "(pidof 1 || pidof 1)", "(pidof 1 || pidof 2)"),
]
FORMS = [
    "G && W",
    "G&&W",
    "G && W # it's && (not) read",
    "[ -e flag ] && G && [ -e env ] && W",
    "G && { work 0; W; }",
    "G && (work 0; W) > log 2>&1",
    "G && work 0 && W",
    "G && W | cat && false",
    "G && if [ -e flag ]; then W; else work 0; fi",
    "G && for each in a b; do W; done",
    "G && W || exit",
    "G && W || exit 3",
    "G && W; exit $?",
    "G || exit; W",
    "G || exit 1; W",
    "G || exit $? && W",
    "(G || exit 1; W) > log",
    "(G && W) || exit 4",
    "{ G && W; } 2>&1",
    "cd . && G && W",
    "cd . || exit 1; G && W",
    ". ./env; G && W",
    "B=$(date +%Y); export B C=1; umask 077; sleep 0 && mkdir -p . && G && W",
    "set -eu; G && W",
    "set -e; G || exit 1; W; work 0",
    'G && echo "$? $0 $#" && W',
    "G && exec W",
    "sh -c 'G && W'",
    'nice sh -ec "G && W" && work 0',
    "flock free -c 'G && W'",
    "flock -n free sh -c 'G || exit 1; W' || exit 2",
    "(flock -n 9 || exit 1; G && W) 9>free",
    "G && flock -n free W",
    script_with_input("G && cat && W", "it's\ninput\n"),
]
LOCKS = [
    "flock -n L W",
    "/usr/bin/flock -xn L W >> log 2>&1 # mails",
    "flock -w 0 L W",
    "flock -w0.01 L W",
    "flock --nonblock L W",
    "flock --nb --exclusive -- L W",
    "flock --timeout=0 L W",
    "flock --wait 0 L W",
    "flock -n L -c 'work 0; W'",
    'flock -n "$HOME/L" --command "cd $HOME && W"',
    "flock -n L W && work 0",
    "flock -n L W || exit 1",
    "flock -n L W $?",
    "flock -n other flock -n L W",
    "A=1 nice -n 5 timeout -k 1 1m env B=2 flock -n L W",
    "nice -19 sudo -u ann flock -n L W",
    "cd . && [ -e flag ] && exec flock -n L W",
    "echo input | flock -n L W",
    "(flock -n 9 || exit 1; W) 9>L",
    "(flock -n 9 && W) 9>L",
    "exec 9>L; flock -n 9 || exit; W",
    "sh -c 'flock -n L W'",
    script_with_input("flock -n L W", "input\n"),
]


def filled(form, **parts):
    return re.sub(r"\b[GLW]\b", lambda found: parts[found[0]], form)


@pytest.mark.processes
@pytest.mark.parametrize(("yes", "no", "error"), QUESTIONS)
def test_only_the_documented_no_of_a_question_is_not_now(host, yes, no, error):
    for form in ("G && W", "G || exit 1; W"):
        answers = [host.compare(filled(form, G=guard, W="work 1")) for guard in (yes, no, error)]
        assert [is_not_now for is_not_now, _ in answers] == [False, True, False]
        assert [b"out" in before.stdout for _, before in answers] == [True, False, False]


@pytest.mark.processes
@pytest.mark.parametrize("form", FORMS)
def test_a_guard_is_no_failure_but_the_command_behind_it_is(host, form):
    for answer, outcome in ((0, 0), (0, 1), (1, 0), (2, 0)):
        is_not_now, _ = host.compare(filled(form, G=f"pidof {answer}", W=f"work {outcome}"))
        assert is_not_now == (answer == 1)


@pytest.mark.processes
@pytest.mark.parametrize("form", LOCKS)
def test_a_busy_lock_is_no_failure_but_the_command_behind_it_is(host, form):
    for lock, outcome in (("free", 0), ("free", 1), ("busy", 0), ("missing/lock", 0)):
        is_not_now, _ = host.compare(filled(form, L=lock, W=f"work {outcome}"))
        assert is_not_now == (lock == "busy")


@pytest.mark.processes
@pytest.mark.parametrize("form", ["G && exit 1; W", "G && exit 1 || W"])
def test_yes_is_not_now_if_the_line_then_exits(host, form):
    answers = [host.compare(filled(form, G=f"pidof {answer}", W="work 1"))[0] for answer in (0, 1, 2)]
    assert answers == [True, False, False]


@pytest.mark.processes
@pytest.mark.parametrize(
    "guard", ["[[ -e flag && ( a < b || -e x ) && $(date +%u) == 8 ]]", "[[ a =~ ^(b|c)$ ]]", "(( $(date +%s) % 1 ))"]
)
def test_a_test_of_bash_is_a_guard_in_bash_and_an_error_in_dash(host, guard):
    argv = [host.shell, "-c", f"{guard} 2>/dev/null && work 0"]
    assert (host.run(with_guards(argv)).code == NOT_NOW_EXIT_CODE) == host.shell.endswith("bash")


@pytest.mark.processes
@pytest.mark.parametrize(
    "line",
    [
        "cd missing && work 0",
        "cd missing && [ -e flag ] && work 0",
        "cd missing; [ $? = 0 ] && work 0",
        "cd missing; code=$?; [ $code = 0 ] && work 0",
        "{ cd missing; code=$?; }; [ $code = 0 ] && work 0",
        "work 1 && work 0",
        "[ -e flag ] && false && work 0",
        "work 0 && [ -s dump ] && work 0",
        "work 0; test -s dump",
        "work 0; test -s dump || exit 1; work 0",
        "work 0 && flock -n busy work 0",
        "(work 0) && [ -s dump ] && work 0",
        ": > dump && [ -s dump ] && work 0",
        "A=$(work 1); [ -s dump ] && work 0",
        "work 1 | grep -q done && work 0",
        "(work 1 | grep -q out) && [ -s dump ] && work 0",
        '[ "$(work 1)" = done ] && work 0',
        "[ `cat flag > copy` ] && work 0",
        "find . -name x -delete -print | grep -q . && work 0",
        "grep no flag > found && work 0",
        "../bin/test 1 && work 0",
        "! work 0 && work 0",
        "! pidof 2 && exit 1; work 0",
        "work 0 >/dev/null | flock -n busy work 0",
        "[ -e missing ]",
        "[ -e flag ] && [ -e missing ]",
        "[ -e missing ] && ([ -e flag ])",
        "cd . && [ -e missing ] || exit 1",
        "[ -e missing ] && exit 0 || exit 1",
        "[ -e missing ] && work 0; exit 1",
        "[ -e missing ] && work 0 || work 1",
        "[ -e missing ] || { echo lost >&2; exit 1; }; work 0",
        "([ -e missing ] || exit 1; work 0); work 1",
        "set -e; [ -e missing ]; work 0",
        "trap 'echo $?' EXIT; [ -e missing ] && work 0",
        "set -x; [ -e missing ] && work 0",
        "flock -n free false",
        "flock -n -E 75 busy work 0",
        "flock -n --conflict-exit-code=75 busy work 0",
        "flock -n busy work 0 || work $?",
        "flock -n 9 9>busy",
        "flock -n 8 && work 0",
        "work flock -n busy 1",
    ],
)
def test_a_failure_stays_one(host, line):
    is_not_now, before = host.compare(line)
    assert not is_not_now
    assert before.code != 0


@pytest.mark.processes
@pytest.mark.skipif(not shutil.which("pgrep"), reason="needs pgrep")
def test_pgrep_finds_no_new_word_in_the_line(host):
    line = "pgrep -f '[g]uard|[n]ot.now|[p]eercron|[s]kip' -P $PPID >/dev/null && work 0"
    assert host.compare(line)[0]
    assert set(re.findall("[A-Za-z]+", with_guards(["sh", "-c", line])[2])) == {"exit", *re.findall("[A-Za-z]+", line)}


@pytest.mark.parametrize(
    "line",
    [
        "work",
        "flock lock work",
        "flock -nE 75 lock work",
        "! flock -n lock work",
        "pgrep work || work",
        "[ -e a ] && work || true",
        "[ -e a ] || exit 0; work",
        "if [ -e a ]; then work; fi",
        "flock -n lock work | logger",
        "flock -n lock work & other",
        "[ -e a ] || exit 1 && work & other",
        "([ -e a ] && work &) && other",
        "((dump)) && upload",
        "[ -e a ] && cat <<END\ntext\nEND",
        "[ -e a ] && case a in a) work;; esac",
        "[ -e a ] && work() { :; }",
        "[ -e a ] && work $'\\''",
        "[ -e a ] && work <(a)",
        '[ -e a ] && work "${a:-"}"}"',
        "[ -e a ] && work 'open",
        '[ -e a ] && work "open',
        "[ -e a ] && work `open",
        "[ -e a ] && work \\",
        "[ -e a ] && work >",
        "[ -e a ] && (work",
        "[ -e a ] && { work }",
        "[ -e a ] && work )",
        "[ -e a ] && work &&",
        "[ -e a ] && ((a); b)",
        "[[ -e a && work",
        'sh -c "[ -e $a ] && work"',
        "csh -c '[ -e a ] && work'",
        "SHELL=/bin/csh flock lock -c '[ -e a ] && work'",
        "sudo -u ann flock lock -c '[ -e a ] && work'",
        "flock --unknown -n lock work",
        "[ -e a ] && " + "( " * 250 + "work" + " )" * 250,
        "[ -e a ] && work " + "$((" * 230 + "1" + "))" * 230,
        "[ -e a ] && work " + "a" * LINE_CHARS_MAX,
        "",
    ],
    ids=lambda line: line[:50],
)
def test_a_line_without_a_certain_guard_stays_as_it_is(line):
    assert with_guards(["/bin/sh", "-c", line]) == ["/bin/sh", "-c", line]


def test_only_the_line_of_a_shell_like_sh_changes():
    line = "test -e a && work"
    others = [[], ["sh"], ["sh", "-c"], ["sh", line], ["sh", "-xc", line], ["/bin/tcsh", "-c", line]]
    for argv in (*others, command_with_input("/usr/bin/fish", line, "input")):
        assert with_guards(argv) == argv
    assert with_guards(["/bin/bash", "-l", "-c", line, "name"])[3:] == [with_guards(["sh", "-c", line])[2], "name"]


def test_a_guard_in_the_background_gives_its_code_to_the_node():
    assert with_guards(["sh", "-c", "flock -n lock work &"])[2] == f"flock -E {NOT_NOW_EXIT_CODE} -n lock work &"


def test_the_flock_of_busybox_gets_no_option_that_it_would_refuse(monkeypatch):
    monkeypatch.setattr(guards.os.path, "realpath", lambda _: "/bin/busybox")
    argv = ["sh", "-c", "flock -n lock work"]
    assert with_guards(argv, changes_flock=flock_takes_exit_code.__wrapped__()) == argv


def random_command(chance, depth):
    if depth and chance.random() < 0.25:
        inner = random_line(chance, depth - 1)
        forms = ["( {} )", "{{ {}; }}", "( {} ) >>log", "true | {{ {}; }}", "if {}; then work 1; fi", "! ( {} )"]
        forms += ["sh -c '{}'", "flock -n outer -c '{}'"] * (depth == 1)
        return chance.choice(forms).format(inner)
    questions = ["pidof 0", "pidof 1", "pidof 1", "pidof 2", "! pidof 0", "! pidof 1", "true | pidof 1"]
    others = ["sleep 0", "sleep 1", "set -e", "exit", "exit 0", "exit 1", "exit 5", "flock -n busy work 0"]
    work = ["work 0", "work 1", "work $?", "flock -n free work 1", "work 0 | grep -q no"]
    return chance.choice(chance.choice([questions, questions, others, work]))


def random_line(chance, depth):
    commands = [random_command(chance, depth) for _ in range(chance.randint(1, 4))]
    return commands[0] + "".join(chance.choice([" && ", " && ", " || ", "; "]) + each for each in commands[1:])


@pytest.mark.processes
@pytest.mark.parametrize("seed", range(3))
def test_a_random_line_does_the_same_and_hides_no_failure(host, seed):
    chance, seen = random.Random(seed), Counter()
    while seen.total() < 80:
        line = random_line(chance, 2)
        if with_guards([host.shell, "-c", line])[2] != line:
            is_not_now, before = host.compare(line)
            seen[is_not_now] += 1
            calls = before.files.get("calls", "").splitlines()
            if is_not_now:
                assert not any(call.startswith("work") for call in calls), line
                assert "busy" in line or calls[-1:] in (["pidof 0"], ["pidof 1"]), line
    assert min(seen[True], seen[False]) >= 10


def test_no_text_raises_an_error():
    chance = random.Random(0)
    parts = [
        *"()[]{}'\"`\\$#&|;<>!\n 1",
        " && ",
        "[[ ",
        " ]]",
        "$(",
        "flock -n ",
        "sh -c ",
        "test a",
        "exit ",
        "if ",
        "é",
    ]
    for _ in range(5000):
        line = "".join(chance.choices(parts, k=chance.randint(1, 12)))
        assert with_guards(["bash", "-c", line])[:2] == ["bash", "-c"]
