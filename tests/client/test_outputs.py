"""A follower goes on at the same byte with the next node, and gives up after a time."""

from contextlib import contextmanager

import pytest

from peercron.client.outputs import GIVE_UP_S, PAUSE_S, OutputReader, Patience, read_output, text_of
from peercron.clock import ManualClock
from peercron.errors import Unreachable
from peercron.formats.outputs.frames import END_FRAME, MEDIA_TYPE, frame_of
from peercron.formats.outputs.pieces import Piece


class Nodes:
    """A connection that gives these responses, and then reaches no node."""

    def __init__(self, *bodies):
        self.bodies, self.asked, self.addresses, self.clock = list(bodies), [], ("a", "b"), ManualClock()
        self.pause = self.clock.advance

    @contextmanager
    def streamed(self, path, params, headers, silence_s):
        if not self.bodies:
            raise Unreachable
        self.asked.append((self.addresses[0], params.get("offset")))
        yield {"content-type": MEDIA_TYPE}, [self.bodies.pop(0)]

    def followed(self):
        return b"".join(map(text_of, read_output(self, "/log", OutputReader(1, follow=True), {}, Patience(GIVE_UP_S))))


def test_half_a_frame_is_read_again_from_the_next_node_and_a_gap_has_its_size():
    nodes = Nodes(frame_of(Piece(0, b"ab")) + frame_of(Piece(2, b"cd"))[:-1], frame_of(Piece(9, b"z")) + END_FRAME)
    assert nodes.followed() == b"ab\n... 7 bytes dropped ...\nz"
    assert nodes.asked == [("a", None), ("b", "2")]


def test_a_follower_gives_up_after_its_time():
    nodes = Nodes(frame_of(Piece(0, b"ab")))
    start_s = nodes.clock.monotonic()
    with pytest.raises(Unreachable, match="gave up after 300 s"):
        nodes.followed()
    assert nodes.clock.monotonic() - start_s == pytest.approx(GIVE_UP_S, abs=2 * PAUSE_S)
