"""The output of a job in the application is collected, and the application's own output is left alone."""

from __future__ import annotations

import contextvars
import logging
import sys
import weakref

import pytest

from peercron.embedded.run_output import RunOutput


def test_a_wrong_call_of_the_logger_does_not_end_the_job(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging, "raiseExceptions", False)
    monkeypatch.setattr(logging.root, "handlers", [])  # those of pytest raise the error
    output: list[str] = []
    with RunOutput().sent_to(output.append):
        for arguments in (("seven",), (7,)):
            logging.getLogger("shop").warning("%d rows", *arguments)
    assert [line.partition(" WARNING ")[2] for line in output] == ["shop: 7 rows\n"]


@pytest.mark.parametrize("echo", [True, False])
@pytest.mark.parametrize("force", [False, True])
def test_the_application_can_configure_its_log_while_a_job_runs(monkeypatch, capsys, echo, force) -> None:
    output, log = list[str](), logging.getLogger("shop")
    with monkeypatch.context() as patch, RunOutput(echo=echo).sent_to(output.append):
        patch.setattr(logging.root, "handlers", [each for each in logging.root.handlers if not is_of_pytest(each)])
        log.warning("before")
        logging.basicConfig(format="application: %(message)s", force=force)
        log.warning("after")
    assert capsys.readouterr().err == "before\napplication: after\n"
    assert [line.partition(" WARNING ")[2] for line in output] == ["shop: before\n", "shop: after\n"]


def is_of_pytest(handler: logging.Handler) -> bool:
    return type(handler).__module__.startswith("_pytest")


class Tee:
    """A stream like those of some applications: `write` returns nothing, and other methods are missing."""

    def __init__(self) -> None:
        self.texts: list[str] = []

    def write(self, text: str) -> None:
        self.texts.append(text)


def test_the_application_can_print_while_a_job_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    stream, output = Tee(), list[str]()
    monkeypatch.setattr(sys, "stdout", stream)
    monkeypatch.setattr(sys, "stderr", None)  # as in a program without standard streams

    def print_as_application() -> None:
        print("application")  # noqa: T201
        print("nowhere", file=sys.stderr, flush=True)  # noqa: T201

    with RunOutput().sent_to(output.append):
        contextvars.Context().run(print_as_application)
        sys.stdout.writelines(["of ", "the job"])
    assert "".join(stream.texts) == "application\n"
    assert output == ["of ", "the job"]
    assert sys.stderr is None


def test_the_replaced_stream_outlives_its_run_for_a_print_in_another_thread() -> None:
    output = RunOutput()
    with output.sent_to(len):
        stream = weakref.ref(sys.stdout)
    assert stream() is not None
    with output.sent_to(len):
        assert sys.stdout is stream()
