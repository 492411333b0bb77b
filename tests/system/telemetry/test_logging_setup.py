"""The log as text and as JSON. Clients and peers cannot fill it with errors."""

from __future__ import annotations

import io
import json
import logging
import re
from collections.abc import Iterator

import pytest

from peercron.clock import ManualClock
from peercron.system.config.settings import load
from peercron.system.telemetry import logging_setup
from peercron.system.telemetry.recent_warnings import PROBLEMS


@pytest.fixture(autouse=True)
def _no_problems_left() -> Iterator[None]:
    yield
    PROBLEMS.clear()


def configured(**flags: str) -> tuple[io.StringIO, ManualClock]:
    stream, clock = io.StringIO(), ManualClock()
    settings = load({"peers": "127.0.0.1:1", "self": "127.0.0.1:1", "name": "n1"} | flags, {})
    logging_setup.configure(settings, stream, clock)
    return stream, clock


def test_a_text_line_has_the_event_and_its_fields() -> None:
    stream, _ = configured()
    logging.getLogger("x").info("leader_changed", extra={"leader": "n2", "why": "a b", "none": ""})
    expected = r'\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z info    n1 leader_changed leader=n2 why="a b" none=""\n'
    assert re.fullmatch(expected, stream.getvalue())


def test_lines_have_the_name_that_the_node_has_in_its_cluster() -> None:
    stream, _ = configured()
    logging_setup.rename_node("d")
    logging.getLogger("x").info("leader_changed")
    assert " d leader_changed" in stream.getvalue()


def test_a_json_line_is_one_object() -> None:
    stream, _ = configured(log_format="json")
    logging.getLogger("x").warning("cut", extra={"bytes": 3, "path": io})
    line = json.loads(stream.getvalue())
    assert line["time"].endswith("Z")
    assert (line["level"], line["node"], line["event"], line["bytes"]) == ("warning", "n1", "cut", 3)


def test_an_exception_keeps_its_traceback() -> None:
    for form in ("json", "text"):
        stream, _ = configured(log_format=form)
        try:
            raise ZeroDivisionError("why")
        except ZeroDivisionError:
            logging.getLogger("x").exception("crashed")
        assert "ZeroDivisionError: why" in stream.getvalue()
        assert "Traceback" in stream.getvalue()


def test_a_line_break_in_a_value_does_not_start_a_new_line() -> None:
    stream, _ = configured()
    logging.getLogger("x").info("hello\n2026 error forged", extra={"by": "a\nb"})
    assert stream.getvalue().count("\n") == 1


def test_a_logged_value_cannot_control_the_terminal() -> None:
    stream, _ = configured()
    logging.getLogger("x").info("hello", extra={"by": "a\x1b[2J\x9b2J"})
    assert stream.getvalue().rstrip("\n").isprintable()


def test_events_below_the_level_are_dropped() -> None:
    stream, _ = configured(log_level="warning")
    logging.getLogger("x").info("quiet")
    assert stream.getvalue() == ""


def test_repeated_errors_of_clients_are_logged_once_a_minute() -> None:
    stream, clock = configured()
    for _ in range(100):
        logging.getLogger("aiohttp.server").error("Error handling request from %s", "1.2.3.4")
    assert stream.getvalue().count("Error handling") == 1
    clock.advance(logging_setup.REPEAT_S)
    logging.getLogger("aiohttp.server").error("Error handling request from %s", "1.2.3.4")
    assert stream.getvalue().count("Error handling") == 2


def test_a_peer_that_is_refused_again_and_again_is_logged_once_a_minute_for_each_reason() -> None:
    stream, _ = configured()
    log = logging.getLogger("peercron.consensus.transport")
    for reason in ("wrong secret", "wrong secret", "wrong cluster"):
        log.warning("peer_refused", extra={"origin": "b", "reason": reason})
    assert stream.getvalue().count("wrong secret") == 1
    assert stream.getvalue().count("wrong cluster") == 1
    counts = {problem.fields["reason"]: problem.count for problem in PROBLEMS.all() if problem.event == "peer_refused"}
    assert counts == {"wrong secret": 2, "wrong cluster": 1}


def test_strangers_cannot_fill_the_log() -> None:
    stream, _ = configured()
    for number in range(3 * logging_setup.REMEMBERED_MAX):
        logging.getLogger("peercron.consensus.transport").warning("peer_refused", extra={"origin": number})
    assert stream.getvalue().count("peer_refused") == logging_setup.REMEMBERED_MAX


@pytest.mark.parametrize("is_journal", [True, False])
def test_only_journald_gets_the_level_before_each_line(tmp_path, monkeypatch, *, is_journal: bool) -> None:
    with (tmp_path / "log").open("w") as stream:
        status = (tmp_path / "log" if is_journal else tmp_path).stat()
        monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
        logging_setup.configure(load({"peers": "127.0.0.1:1", "log_level": "debug"}, {}), stream)
        for level in (logging.DEBUG, logging.INFO, logging.WARNING, logging.CRITICAL):
            logging.getLogger("x").log(level, "event")
        logging.getLogger("x").error("failed", exc_info=ValueError("why"))
        configured()
    prefixes = re.findall(r"(?m)^(?:<(\d)>)?(?:20|ValueError)", (tmp_path / "log").read_text())
    assert prefixes == (list("764233") if is_journal else [""] * 6)
