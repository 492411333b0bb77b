"""The forwarder gives each line to the log once, and counts each line that it drops."""

import threading

import pytest

from peercron.clock import ManualClock
from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.execution.outputs import forwarder
from peercron.execution.outputs.forwarder import LINE_BYTES_MAX, LINES_MAX
from peercron.execution.outputs.output import Output
from peercron.system.telemetry.counters import LOG_DROPS
from peercron.system.telemetry.job_lines import Origin
from tests.execution.outputs.manual_log import ManualLog


class Node(ManualLog):
    def __init__(self, folder):
        self.folder, self.clock, self.outputs = folder, ManualClock(wall_ms=1_000), {}
        (folder / "output").mkdir()
        super().__init__(folder, self.clock)

    def write(self, job, data, bytes_max=0):
        if job not in self.outputs:
            self.outputs[job] = Output(f"{self.folder}/output/{job}.log", bytes_max, self.clock)
            self.adopt(job)
        self.outputs[job].write(data)

    def adopt(self, job):
        self.forwarder.follow(f"{job}.log", Origin(job, "7f/1", 1))

    def end(self, job):
        self.outputs[job].finish()
        self.forwarder.end(f"{job}.log")

    def restart(self, *adopted):
        self.forwarder.finish()
        self.start()
        for job in adopted:
            self.adopt(job)


@pytest.fixture
def node(tmp_path):
    yield (node := Node(tmp_path))
    for output in node.outputs.values():
        output.finish()


def numbered(count, width=9):
    return [f"{number:0{width}}" for number in range(count)]


def data_of(lines):
    return "".join(f"{line}\n" for line in lines).encode()


def dropped(caplog):
    reports = [each for each in caplog.records if each.msg == "job_output_dropped"]
    return sum(each.lines for each in reports), sum(each.bytes for each in reports)


def test_a_line_waits_for_its_end_and_has_the_time_of_its_first_byte(node):
    node.write("a", b"one\r\n\ntw")
    node.settle()
    assert node.lines() == ["one", ""]
    node.write("a", b"o\n\xff")
    node.end("a")
    node.settle()
    found = [(each["time"][17:], each["line"]) for each in node.records]
    assert found == [("01.000Z", "one"), ("01.000Z", ""), ("01.000Z", "two"), ("01.100Z", "\ufffd")]


def test_a_long_line_comes_in_parts_of_whole_characters(node):
    node.write("a", data_of([line := "€" * LINE_BYTES_MAX, "x" * LINE_BYTES_MAX]))
    node.settle()
    assert "".join(node.lines()[:-1]) == line
    assert [each.get("partial") for each in node.records] == [True, True, True, None, None]


def test_a_restart_goes_on_after_the_last_written_line(node):
    node.write("a", data_of(lines := numbered(1_000)))
    for _ in range(3):
        node.forwarder.step()
        node.read(2)
        node.restart("a")
    assert 0 < len(node.records) < len(lines)
    node.write("a", b"last")
    node.restart()  # the attempt has ended meanwhile
    node.settle()
    assert node.lines() == [*lines, "last"]


def test_an_ended_attempt_is_remembered_until_no_start_can_adopt_it(node):
    node.write("a", b"once\n")
    node.end("a")
    node.settle()
    node.restart("a")
    node.end("a")
    node.forwarder.forget("a.log")
    node.settle()
    node.forwarder.finish()
    assert (node.lines(), (node.folder / forwarder.POSITIONS_FILE).read_text()) == (["once"], "[]")


@pytest.mark.parametrize("hangs", [False, True])
def test_a_stop_waits_for_a_slow_disk_and_reports_one_that_hangs(node, monkeypatch, caplog, hangs):
    is_saving, may_save, thread = threading.Event(), threading.Event(), node.forwarder._thread
    write, join = forwarder.write_atomically, thread.join

    def slow_write(*arguments, **options):
        is_saving.set()
        assert may_save.wait(60)
        write(*arguments, **options)

    def join_without_delay(timeout_s):
        if timeout_s > forwarder.DRAIN_S and not hangs:  # the disk needs longer than DRAIN_S
            may_save.set()
            join()

    monkeypatch.setattr(forwarder, "write_atomically", slow_write)
    monkeypatch.setattr(thread, "join", join_without_delay)
    node.write("a", b"")
    node.forwarder.start()
    assert is_saving.wait(60)
    node.write("b", b"late\n")
    try:
        node.forwarder.close()
        assert ("job_output_positions_lost" in caplog.messages) == hangs
        assert hangs or "b.log" in (node.folder / forwarder.POSITIONS_FILE).read_text()
    finally:
        may_save.set()
        join()


def test_a_slow_disk_is_not_waited_for_after_each_read(node, monkeypatch):
    saves = []
    monkeypatch.setattr(forwarder, "write_atomically", lambda *_, **__: saves.append(node.clock.advance(5.0)))
    node.write("a", data_of(numbered(5 * LINES_MAX)))
    for _ in range(5):
        node.forwarder.step()
        node.read(1_000)
    assert (len(node.records), len(saves)) == (5 * LINES_MAX, 1)


def test_a_kill_repeats_only_the_lines_since_the_last_save(node):
    node.write("a", b"saved\n")
    node.settle()
    node.clock.advance(forwarder.SAVE_EVERY_S)
    node.settle()
    node.write("a", b"repeated\n")
    node.settle()
    node.start()
    node.settle()
    assert node.lines() == ["saved", "repeated", "repeated"]


@pytest.mark.parametrize("text", ["", "7", "[[1]]", '[["a", "b", "c", null, 1, 0, 0]]'])
def test_damaged_positions_are_reported_and_forwarding_goes_on(node, caplog, text):
    (node.folder / forwarder.POSITIONS_FILE).write_text(text)
    node.start()
    node.write("a", b"one\n")
    node.settle()
    assert (node.lines(), caplog.messages) == (["one"], ["job_output_positions_lost"])


def test_floods_delay_another_job_by_one_turn_each(node):
    node.room = 1
    for job in "abc":
        node.write(job, data_of(numbered(10_000)))
    for turn in range(8):
        if turn == 4:
            node.write("quiet", b"hello\n")
        node.clock.advance(0.001)
        node.forwarder.step()
        node.read()
    assert node.lines("quiet") == ["hello"]
    assert {len(node.lines(job)) for job in "abc"} == {2 * LINES_MAX, 3 * LINES_MAX}


def test_a_stuck_log_loses_the_oldest_lines_and_each_is_counted(node, caplog, monkeypatch):
    monkeypatch.setattr(forwarder, "BACKLOG_BYTES_MAX", 995)
    before = LOG_DROPS.job_lines
    for lines in (numbered(10), numbered(1_000)[10:]):
        node.write("a", data_of(lines))
        node.forwarder.step()
        node.clock.advance(forwarder.MEASURE_EVERY_S)
    assert (dropped(caplog), LOG_DROPS.job_lines - before) == ((891, 8_910), 891)
    node.settle()
    assert node.lines() == numbered(10) + numbered(1_000)[901:]


def test_a_gap_drops_the_lines_that_it_cuts_and_is_counted_in_bytes(node, caplog):
    node.write("a", data := data_of(lines := numbered(5_000, 999)), 2 * OUTPUT_SEGMENT_BYTES)
    node.end("a")
    node.settle()
    assert node.lines() == lines[:1_048] + lines[3_146:]
    assert dropped(caplog)[1] == len(data) - 1_000 * len(node.records)


def test_only_so_many_ended_attempts_wait_for_the_log(node, caplog, monkeypatch):
    monkeypatch.setattr(forwarder, "ENDED_MAX", 2)
    node.room = 0
    for job in "abc":
        node.write(job, data_of([job, job]))
        node.end(job)
    node.forwarder.step()
    node.room = 10_000
    node.settle()
    assert (node.lines(), dropped(caplog)) == (list("bbcc"), (2, 4))


def test_the_lines_of_a_failed_write_and_of_a_removed_output_are_counted(node, caplog):
    node.write("a", data_of(numbered(1_000)))
    node.end("a")
    node.forwarder.step()
    node.read(fails=True)
    (node.folder / "output" / "a.log").unlink()
    node.settle()
    assert dropped(caplog) == (LINES_MAX, 10_000)
