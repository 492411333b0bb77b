"""Commands of crontab lines: doubtful text gets a remark, and text after `%` becomes the command's input."""

from __future__ import annotations

import pytest

from peercron.alerts.cron_subject import cron_subject
from peercron.cli.jobs.crontab.entries import Entry
from peercron.cli.jobs.crontab.tasks import command_of
from peercron.core.model.task_kinds import CommandTask


@pytest.mark.parametrize(
    ("command", "remark"),
    [
        ("mail -s “hello” ann", "U+201C (“) is an ordinary character for the shell, not a quote, dash or blank"),
        ("backup –full", "U+2013 (–) is an ordinary character for the shell, not a quote, dash or blank"),
        ("backup\N{NO-BREAK SPACE}--full", "U+00A0 (\N{NO-BREAK SPACE}) is an ordinary character for the shell"),
        (r"sed s/a\\b/c/", r"\\ becomes \, as in Debian's cron; other versions of cron keep both backslashes"),
        ("echo " + "x" * 1_000, "Debian's cron refuses commands of more than 998 bytes"),
    ],
)
def test_doubtful_text_gets_a_remark(command: str, remark: str) -> None:
    (found,) = command_of(Entry(1, "@daily", "", command), "").remarks
    assert found.startswith(remark)


def test_apostrophes_in_words_are_ordinary_text() -> None:
    assert command_of(Entry(1, "@daily", "", 'echo "It’s 10pm – sleep"'), "").remarks == ()


@pytest.mark.parametrize(
    ("shell", "task"),
    [
        ("", {"shell": "printf '%s' 'b\n' | { a\n}"}),
        ("/bin/bash", {"command": ["/bin/bash", "-c", "printf '%s' 'b\n' | { a\n}"]}),
        # Other shells have another syntax, so sh pipes the input.
        (
            "/usr/bin/fish",
            {"command": ["/bin/sh", "-c", 'printf "%s" "$1" | "$2" -c "$3"', "sh", "b\n", "/usr/bin/fish", "a"]},
        ),
    ],
)
def test_the_input_reaches_the_command_in_every_shell(shell: str, task: dict[str, object]) -> None:
    assert command_of(Entry(1, "@daily", "", "a%b"), shell).task == task


@pytest.mark.parametrize("command", ["sync &", "sync &> /dev/null", "nohup a &", "(a &)", "service a restart"])
def test_a_line_with_work_in_the_background_is_imported_as_it_stands(command: str) -> None:
    assert command_of(Entry(1, "@daily", "", command), "").task == {"shell": command}


@pytest.mark.parametrize("shell", ["", "/bin/bash", "/usr/bin/fish"])
@pytest.mark.parametrize("text", ["Dear all,%hello", "it's | { x", "'"])
def test_the_input_of_a_command_is_not_in_the_subject_of_its_mail(shell: str, text: str) -> None:
    def subject(command: str) -> str:
        task = command_of(Entry(1, "@daily", "", command), shell).task
        return cron_subject(CommandTask(shell=task.get("shell", ""), argv=tuple(task.get("command", ()))), "n1")

    assert subject(f"cat%{text}") == subject("cat")
