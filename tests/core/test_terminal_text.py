"""The error line of a run is the text that a terminal shows. tests/ui/test_log_parser.py compares with an emulator."""

import pytest

from peercron.core.terminal_text import last_shown_line, last_unindented_line

OUTPUTS = [
    "start\n\x1b[1;31mFATAL\x1b(B\x1b[m disk full\n",
    "FATAL disk full\n\x1b[0m\x1b[?25h\n",
    "FATAL \x1b]8;;file:///dev/sda\x1b\\disk\x1b]8;;\x1b\\ full",
    "copying 10 %\rcopying 20 %\r\x1b[KFATAL disk full\r\n",
    "layer 1\x1b[1A\rFATAL disk full\x1b[1B\r",
]


@pytest.mark.parametrize("output", OUTPUTS)
def test_the_error_line_has_no_sequences_and_nothing_that_was_overwritten(output):
    assert last_shown_line(output) == last_unindented_line(output) == "FATAL disk full"


def test_a_coloured_frame_of_a_stack_trace_counts_as_indented():
    assert last_unindented_line("Error: no\n\x1b[90m    at main (a.js:1)\x1b[39m\n") == "Error: no"
