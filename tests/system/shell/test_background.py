"""Which lines end by putting their work into the background, and what `plan` says about them."""

import pytest

from peercron.core.model.task_kinds import Background, CommandTask
from peercron.previews.job_preview import notes
from peercron.system.shell.background import Detached, detached_work
from tests.core.builders import NOW, cluster, definition


def detached(shell="", argv=(), script="", sh="dash"):
    return detached_work(shell=shell, argv=argv, script=script, resolve=lambda name: sh if name[-3:] in "/sh" else name)


@pytest.mark.parametrize(
    "line",
    [
        "a & b",
        "a & wait",
        "a & echo $! > pid",
        "a & pid=$!",
        "a 2>&1 >&2 <&-",
        "a && b || c",
        "a '&'",
        'a "b &"',
        r"a \&",
        "a # &",
        "a $((1 & 2))",
        "a $(b &)",
        "tunnel & backup &> log; echo done",
        "test -e a &> /dev/null\nb",
        "cat << END\na &\nEND",
        "python -c 'a &'",
        "bash -c 'a &> log'",
        "setsid --wait a",
        "echo setsid",
        "&",
        "a 'b &\"",
    ],
)
def test_other_lines_end_with_their_shell(line):
    assert detached(line) is Detached.NO


@pytest.mark.parametrize(
    "text",
    [
        "tunnel & backup; ping &",
        "tunnel &\nbackup\nping &> /dev/null\n",
        "tunnel &\nif ! backup; then warn &\nfi\n",
        "tunnel & backup || { warn & exit 1; }",
        "(tunnel &); backup | gzip; sh -c 'ping &'",
        "tunnel & backup; setsid -f ping",
    ],
)
def test_a_text_that_has_worked_beside_a_helper_does_not_wait_for_it(text):
    assert detached(text) is Detached.NO


@pytest.mark.parametrize(
    "text",
    [
        "a & sleep 30; a &",
        "cd x; a & cd y; echo next; b &",
        "a & b | c && d &",
        "a & (sleep 30; b; c) &",
        "a & { b; c; } &",
        "a & b; wait; c &",
        "for each in 1 2; do prepare; a & done",
        "a &\nfor each in 1 2; do b & done",
        "a &\nexit 0\n",
    ],
)
def test_several_pieces_of_work_in_the_background_are_no_helpers(text):
    assert detached(text) is Detached.AMPERSAND


def test_setsid_without_fork_detaches_only_the_first_process_of_the_run():
    assert {detached(argv=("setsid", "a")), detached("setsid a", sh="bash")} == {Detached.SETSID}
    assert {detached("setsid a"), detached(script="#!/bin/bash\nsetsid a\n")} == {Detached.NO}
    assert detached("flock lock -c 'setsid a'", sh="bash") is Detached.NO
    assert (detached("setsid --fork a -w"), detached("setsid -fw a")) == (Detached.SETSID, Detached.NO)


@pytest.mark.parametrize("sh", ["bash", "busybox"])
def test_a_shell_that_knows_the_redirection_is_not_waited_for(sh):
    assert (detached("a &> log"), detached("a &> log", sh=sh)) == (Detached.REDIRECTION, Detached.NO)
    assert detached("a &> log &", sh=sh) is Detached.AMPERSAND


def test_a_script_of_another_language_is_not_read():
    assert detached(script="#!/usr/bin/env python3\n# a\nb = c &\n") is Detached.NO


@pytest.mark.parametrize("piece", ["'", '"', '"\\', "$(", "$((", "`", "a&", "(", "sh -c "])
def test_a_long_broken_line_is_read_to_its_end(piece):
    assert detached(piece * 20_000 + "\n\n work &") in Detached


@pytest.mark.parametrize(
    ("task", "advice"),
    [
        (CommandTask(shell="backup.sh &> backup.log"), "write > FILE 2>&1"),
        (CommandTask(shell="backup.sh &> backup.log", background=Background.KEEP), "write > FILE 2>&1"),
        (CommandTask(script="#!/bin/sh\nbackup.sh &> backup.log\necho done\n"), "write > FILE 2>&1"),
        (CommandTask(shell="backup.sh &"), "remove the &"),
        (CommandTask(argv=("setsid", "backup.sh")), "remove setsid"),
        (CommandTask(shell="nginx &", background=Background.KEEP), None),
        (CommandTask(argv=("bash", "-c", "backup.sh &> backup.log")), None),
    ],
)
def test_plan_says_that_the_exit_code_is_lost_and_how_to_write_the_line(task, advice):
    found = [each for each in notes(cluster("n1"), definition(task=task), NOW, new=True) if "exit code is lost" in each]
    assert [advice in each for each in found] == ([True] if advice else [])


def test_plan_says_that_a_script_must_wait_itself():
    found = notes(cluster("n1"), definition(task=CommandTask(script="#!/bin/sh\nbackup &\n")), NOW, new=True)
    assert sum("is killed at its end; add `wait`" in each for each in found) == 1
