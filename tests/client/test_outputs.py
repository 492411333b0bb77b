"""A follower goes on at the same byte with the next node, and gives up after a time."""

from contextlib import contextmanager

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from peercron.client import Client, outputs
from peercron.client.outputs import GIVE_UP_S, PAUSE_S, OutputReader, Patience, read_output, text_of
from peercron.clock import ManualClock
from peercron.errors import Unreachable
from peercron.execution.outputs.output import split_tail, text_tail
from peercron.formats.outputs.frames import END_FRAME, MEDIA_TYPE, frame_of
from peercron.formats.outputs.pieces import Piece
from peercron.formats.outputs.short_form import HEAD_BYTES_MAX
from tests.polling import until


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


def numbered(size):
    return b"".join(b"%09d\n" % number for number in range(size // 10))


def old_answer(source, output, offset):
    """Return the header Peercron-Log and the body with which release 0.4.0 answers a follower."""
    before, text = split_tail(text_tail(output))
    note = "... {:,} bytes before this are missing: n2 is gone ...\n"
    if source == "file":
        return "file", output[offset:]
    if source == "tail of a worker" and offset:
        rest = f"\n{note.format(before - offset)}{text}" if offset < before else text[offset - before :]
        return "file", rest.encode()
    # The attempt of a node that is gone: if it is still live, the header promises a file.
    return "tail" if source == "tail" else "file", ((note.format(before) if before else "") + text).encode()


class OldAfterNew(Nodes):
    """A node sends so many bytes in frames, and fails. Then one of release 0.4.0 answers."""

    def __init__(self, output, sent, source):
        super().__init__(frame_of(Piece(0, output[:sent])))
        self.output, self.source = output, source

    @contextmanager
    def streamed(self, path, params, headers, silence_s):
        if self.bodies:
            yield {"content-type": MEDIA_TYPE}, [self.bodies.pop()]
        else:
            kind, body = old_answer(self.source, self.output, int(params.get("offset", 0)))
            yield {"peercron-log": kind}, [body[start : start + 500] for start in range(0, len(body), 500)]


@pytest.mark.parametrize("source", ["file", "tail", "tail after the end", "tail of a worker"])
@pytest.mark.parametrize("size", [100, 3_000, 20_000, HEAD_BYTES_MAX + 20_000])
def test_a_follower_that_goes_on_at_an_old_node_gets_each_byte_once(source, size):
    output = numbered(size)
    before = 0 if source == "file" else split_tail(text_tail(output))[0]
    for sent in (0, 3, 50, len(output) // 2, len(output) - 30, len(output)):
        reader, nodes = OutputReader(1, follow=True), OldAfterNew(output, sent, source)
        followed = b"".join(map(text_of, read_output(nodes, "/log", reader, {}, Patience(GIVE_UP_S))))
        note = "\n" * bool(sent) + f"... {before - sent:,} bytes before this are missing: n2 is gone ...\n"
        assert followed == (output[:sent] + note.encode() + output[before:] if sent < before else output), sent
        assert reader.is_incomplete == (sent < before)


@pytest.mark.parametrize("output", [b"\xff\xff one two", b"\xff" * 9_000])
def test_a_tail_with_other_bytes_than_the_output_is_not_repeated(output):
    text = OldAfterNew(output, len(output) - 4, "tail after the end").followed()
    assert text.startswith(output[:-4] + b"\n... the rest of the output is missing: ")
    assert text.count(b"\n") == 2


@pytest.mark.parametrize("sent", [5, 9_000])
def test_new_bytes_of_an_old_node_are_not_held_back(sent):
    reader, output = OutputReader(1, follow=True), numbered(10_000)[: sent + 1]
    reader.feed(frame_of(Piece(0, output[:sent])))
    reader.begin({})
    offset = int(reader.query().get("offset", 0))
    assert reader.begin({})
    assert reader.feed(output[offset:]) == [Piece(sent, output[sent:])]


async def test_the_python_client_asks_the_same_node_again_if_it_runs_another_release(monkeypatch):
    monkeypatch.setattr(outputs, "PAUSE_S", 0)
    monkeypatch.setattr(outputs, "GIVE_UP_S", 3)
    output, followed = numbered(HEAD_BYTES_MAX + 20_000), bytearray()

    async def answer(request):
        offset, headers = int(request.query.get("offset", 0)), {"Peercron-Index": "1"}
        if not request.path.endswith("/log"):
            return web.json_response({"attempts": [{"n": 1}]}, headers=headers)
        if request.app is apps[1]:
            return web.Response(body=output[offset:], headers=headers)
        response = web.StreamResponse(headers=headers | {"Content-Type": MEDIA_TYPE})
        await response.prepare(request)
        await response.write(frame_of(Piece(offset, output[offset:-9])))
        if not offset:
            await until(lambda: len(followed) == len(output) - 9)
        request.transport.abort()
        return response

    apps = [web.Application(), web.Application()]
    for app in apps:
        app.router.add_get("/{path:.*}", answer)
    async with (
        TestServer(apps[0]) as new,
        TestServer(apps[1]) as old,
        Client([f"127.0.0.1:{each.port}" for each in (new, old)]) as client,
    ):
        async for each in client.jobs.output("7f/1", follow=True):
            followed += each
    assert (len(followed), followed[-30:]) == (len(output), output[-30:])
