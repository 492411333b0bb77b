"""The output of an attempt is read by line number and searched, wherever it is."""

import random
import re
from itertools import pairwise
from urllib.parse import quote

import pytest

from peercron.core.commands.members import ExpireSession
from peercron.core.limits import RUNS_KEPT_PER_JOB
from peercron.execution.outputs import line_blocks
from peercron.execution.outputs.output import Output, text_tail
from peercron.execution.outputs.pieces import Piece, as_text, read_pieces
from peercron.formats.api.run_logs import MAP_PARTS, MatchesQuery
from peercron.outputs.copies.output_sender import OutputSender
from peercron.outputs.reading import lines, recent
from peercron.outputs.reading.line_index import LineIndex
from peercron.outputs.reading.matches import Matches
from peercron.system.text.terminal_text import shown_line
from tests.outputs.copies.test_output_copies import OUTPUT, ended_attempt, two_sites


async def started(site, name="hello"):
    """Start an attempt on n1. Return the id of its run, the URL path of its output, and the file for it."""
    await site.put_job(name, nodes=["n1"])
    run = await site.run_job(name)
    token = await site.node.start_attempt(run["id"])
    return run["id"], f"/v1/runs/{quote(run['id'], safe='')}/log", site.node.folder / f"{token}.log"


async def failed(site, output):
    run_id, log, path = await started(site)
    path.write_bytes(output)
    await site.node.finish_attempt(run_id, text_tail(output), exit_code=1)
    return log


async def picked(site, path, *names):
    answer = (await site.get(path)).json
    return tuple(answer[name] for name in names)


async def test_every_node_reads_any_line(start_site, tmp_path):
    owner, other = await two_sites(start_site, tmp_path)
    log = await failed(owner, OUTPUT + b"\x1b[31mstop\nFATAL\x1b[m\n\x1b[?25h\n")
    for site in (owner, other):
        assert (await site.get(f"{log}/lines?line=38&before=1&limit=2")).json == {
            "attempt": 1,
            "first": 37,
            "lines": ["line 36", "line 37", "line 38"],
            "numbers": [37, 38, 39],
            "times": [None] * 3,
            "gap": None,
            "style": "",
            "total": 5_003,
            "bytes": len(OUTPUT) + 26,
            "ended": True,
            "full": False,
            "error_line": 5_002,
            "missing": "",
        }
        at_error = await picked(site, f"{log}/lines?line=0&limit=1", "first", "lines", "style")
        assert at_error == (5_002, ["FATAL\x1b[m"], "\x1b[31m")
        assert await picked(site, f"{log}/lines?line=9999&before=1", "first", "lines") == (5_003, ["\x1b[?25h"])
    assert (await other.get(f"{log}/lines?attempt=2")).status == 404
    assert (await other.get(f"{log}/lines?limit=1001")).status == 400


def numbered(data, chance):
    """Return the lines of an output that was read in random pieces, and these pieces."""
    cuts = sorted({0, len(data), *(chance.randint(0, len(data)) for _ in range(3))})
    pieces, index = [Piece(start, data[start:end]) for start, end in pairwise(cuts)], LineIndex()
    for piece in pieces:
        index.add(piece)
    return lines.NumberedLines(index, None, counts_dropped=True), pieces


async def test_a_page_is_a_slice_of_all_lines(monkeypatch):
    monkeypatch.setattr(lines, "_BLOCK_BYTES", 7)
    chance = random.Random(1)
    for _ in range(2_000):
        data = b"".join(chance.choices([b"a", b"\n", "ä".encode()], k=chance.randrange(30)))
        every = data.decode().splitlines()
        line, before, limit = chance.randint(1, len(every) + 1), chance.randrange(4), chance.randrange(4)
        first = max(1, line - before)
        page = await numbered(data, chance)[0].page(line, before=before, limit=limit, has_ended=True)
        assert (page.first, [each.text for each in page.lines]) == (first, every[first - 1 : line - 1 + limit])


def test_the_search_of_blocks_finds_what_a_search_of_each_shown_line_finds(monkeypatch):
    monkeypatch.setattr(line_blocks, "BLOCK_BYTES", 40)
    chance = random.Random(2)
    words = [
        "a",
        "B",
        "ab",
        " ",
        "Σ",
        "ς",
        "日",
        "e\u0301",
        "[",
        "m",
        "\n",
        "\r",
        "\t",
        "\b",
        "\v",
        "\x07",
        "\x1b",
        "b" * 600,
    ]
    sequences = ["[31m", "[K", "[2K", "[1K", "[G", "[2G", "[A", "[3C", "[D", "[?25l", "]0;a", "\\", "(B", "M", "[3"]
    tokens = words + [f"\x1b{each}" for each in sequences]
    for _ in range(4_000):
        written = "".join(chance.choices(["a", "B", "\n", *chance.sample(tokens, 6)], k=chance.randrange(50)))
        text, line = chance.choice(["a", "Ab", "aa", "a ", "  b", "σ", "日", "m"]), chance.randint(1, 5)
        shown = enumerate(map(shown_line, written.split("\n")), start=1)
        counts = [(number, len(re.findall(re.escape(text), each, re.IGNORECASE))) for number, each in shown]
        earlier, later = ([(n, count) for n, count in counts if count and (n < line) == side] for side in (True, False))
        numbering, pieces = numbered(written.encode(), chance)
        found = Matches(numbering, MatchesQuery(text=text, line=line, limit=2, excerpts=True))
        for piece in pieces:
            found.feed(piece)
        found.finish()
        assert [(each["line"], each["count"]) for each in found.lines] == earlier[-2:] + later[:2], (written, text)
        assert (found.count, found.before) == (sum(n for _, n in counts), sum(n for _, n in earlier[:-2]))
        assert found.parts == {(number - 1) * MAP_PARTS // numbering.total for number, _ in earlier + later}


def count_in(written, text, chance):
    numbering, pieces = numbered(written.encode(), chance)
    found = Matches(numbering, MatchesQuery(text=text, excerpts=True))
    for piece in pieces:
        found.feed(piece)
    found.finish()
    return found


@pytest.mark.parametrize("back", ["\r", "\x1b[G", "\b" * 7])
async def test_overwritten_text_is_not_found_at_the_cut_of_a_long_line(site, back):
    _, log, path = await started(site)
    output = Output(str(path))
    output.write(f"waiting{back}".encode() * (1_300_000 // (7 + len(back))) + b"done\n")
    output.finish()
    assert [await picked(site, f"{log}/matches?text={text}", "count") for text in ("wait", "doneing")] == [(0,), (1,)]


def test_the_cuts_of_a_long_line_change_nothing_that_is_found(monkeypatch):
    for name, size in (("BLOCK_BYTES", 16), ("LINE_BYTES_MAX", 40), ("_CUT_BYTES", 20)):
        monkeypatch.setattr(line_blocks, name, size)
    chance = random.Random(3)
    sequences = ["[31m", "[K", "[2K", "[1K", "[G", "[2G", "[A", "[3C", "[D", "[2P", "[@", "]0;a\rb\x1b\\", "M"]
    tokens = ["ab", " ", "日", "e\u0301", "\n", "\t", "\b", "\v", "ab" * 550, " " * 1_100]
    tokens += [f"\x1b{each}" for each in sequences]
    for _ in range(600):
        written = "".join(chance.choices(["a", "B", *chance.sample([*tokens, *"\r" * 6], 4)], k=chance.randrange(90)))
        text = chance.choice(["a", "Ab", "aa", "a ", "  b", "日", "  ", "a      b"])
        shown = enumerate(map(shown_line, written.split("\n")), start=1)
        counts = [(number, each.lower().count(text.lower())) for number, each in shown]
        found = [(each["line"], each["count"]) for each in count_in(written, text, chance).lines]
        assert found == [each for each in counts if each[1]], (written, text)


def test_an_excerpt_has_the_true_digits_of_its_line():
    found = count_in("".join(f"{n} %\r\x1b[1m{n + 1}\x1b[1C% done\n" for n in (41, 58, 76)), "done", random.Random(4))
    assert [each["text"] for each in found.lines] == ["42 % done", "59 % done", "77 % done"]


async def test_a_line_of_several_mib_is_searched_whole_and_shows_both_ends(site):
    _, log, path = await started(site)
    output = Output(str(path))
    output.write(b"start" + b"needle, " * 500_000 + b"end\nNeedle")
    output.finish()
    found = await picked(site, f"{log}/matches?text=needle, n", "count", "lines")
    assert found == (250_000, [{"line": 1, "count": 250_000}])
    ((line,),) = await picked(site, f"{log}/lines?limit=1", "lines")
    assert (line[:5], line[-3:], line.count("2951433 bytes of this line are not shown")) == ("start", "end", 1)


async def test_a_page_of_long_lines_is_short_but_never_empty(site):
    log = await failed(site, (b"x" * 300_000 + b"\n") * 3)
    for query, first in (("line=2", 2), ("line=3&before=9&limit=0", 2)):
        assert await picked(site, f"{log}/lines?{query}", "first", "lines") == (first, ["x" * 300_000])


async def test_a_growing_output_is_read_without_loss_or_doubling(start_site, tmp_path):
    owner, other = await two_sites(start_site, tmp_path)
    run_id, log, path = await started(owner)
    fields = ("lines", "ended", "missing", "error_line")
    assert await picked(other, f"{log}/lines", *fields) == ([], False, "", None)
    path.write_bytes(b"one\ngr\xc3")
    assert await picked(other, f"{log}/lines", *fields) == (["one", "gr"], False, "", None)
    path.write_bytes("one\ngrün\nend".encode())
    assert await picked(other, f"{log}/lines", *fields) == (["one", "grün", "end"], False, "", None)
    path.write_bytes("one\ngrün\nlost\n".encode())  # as after a full disk
    await owner.node.finish_attempt(run_id)
    assert await picked(other, f"{log}/lines?line=2", *fields) == (["grün", "lost"], True, "", None)


async def test_an_output_that_is_cut_in_the_middle_says_so(site):
    run_id, log, path = await started(site)
    output, count = Output(str(path), 3 << 20, site.clock), 0
    for _ in range(3):  # each round drops segments, and each line has 64 bytes
        site.clock.advance(1)
        output.write(b"".join(b"%063d\n" % number for number in range(count + 1, count + 70_001)))
        count += 70_000
        page = (await site.get(f"{log}/lines?gaps=1&line=16385&before=1&limit=1")).json
        dropped = (count // 16_384 - 3) * 16_384
        assert page["gap"] == {"line": 16_385 + dropped, "lines": dropped, "bytes": 64 * dropped}
        assert [int(each) for each in page["lines"]] == page["numbers"] == [16_384, 16_385 + dropped]
        assert (page["total"], page["full"], page["times"][1]) == (count, False, site.clock.wall_ms())
        (found,) = await picked(site, f"{log}/matches?gaps=1&excerpts=1&text={count:09}", "lines")
        assert found == [{"line": count, "count": 1, "text": f"{count:063}", "time_ms": site.clock.wall_ms()}]
    output.finish()
    await site.node.finish_attempt(run_id, output.tail(), exit_code=1)
    assert await picked(site, f"{log}/lines?gaps=1&line=0", "numbers", "error_line") == ([count], count)
    text = b"".join(as_text(read_pieces(path))).decode().splitlines()
    assert await picked(site, f"{log}/lines?line=16384&limit=4", "lines", "total") == (text[16_383:16_387], len(text))
    assert await picked(site, f"{log}/matches?text=bytes dropped", "lines") == ([{"line": 16_386, "count": 1}],)


async def test_an_output_out_of_reach_is_not_called_whole(start_site, tmp_path):
    owner, other = await two_sites(start_site, tmp_path)
    cut = await failed(owner, OUTPUT)
    short = await failed(owner, b"short\n")
    _, live, _ = await started(owner)
    del owner.node.state.members["id-n1"]
    cause = "the node that ran the attempt is no longer a member"
    assert await picked(other, f"{live}/lines", "total", "ended", "missing") == (0, False, cause)
    assert await picked(other, f"{cut}/lines?line=0", "lines", "missing") == (["line 4999"], cause)
    assert await picked(other, f"{cut}/matches?text=line 37", "count", "missing") == (0, cause)
    assert await picked(other, f"{short}/lines", "lines", "missing") == (["short"], "")


async def test_lines_come_from_a_copy_and_of_a_run_that_only_the_history_has(start_site, tmp_path):
    owner, other = await two_sites(start_site, tmp_path)
    third = await start_site("n3", data_dir=str(tmp_path / "data3"))
    log = await ended_attempt(owner, OUTPUT)
    await OutputSender(owner.node, owner.clock, owner.session, None).send_new()
    for is_old in (False, True):
        for _ in range(RUNS_KEPT_PER_JOB + 1 if is_old else 0):
            await owner.node.finish_attempt((await owner.run_job())["id"])
        if is_old:
            await owner.node.do(ExpireSession("id-n1", 1))
        for site in (other, third):
            site.clock.advance(recent.KEPT_S)
            assert await picked(site, f"{log}/lines?line=38&limit=1", "lines", "missing") == (["line 37"], "")
    for path in tmp_path.glob("data?/output-copies/*"):
        path.unlink()
    other.clock.advance(recent.KEPT_S)
    assert "no node that is online" in (await picked(other, f"{log}/lines", "missing"))[0]


async def test_matches_are_found_in_the_text_as_it_is_shown(site):
    written = ["Re\x1b[31mfu\x1b[0msed, refused", "\x1b]8;;http://refused\x07link", "refused\raccepted", "a.b REFUSED"]
    log = await failed(site, "\n".join(written).encode())
    assert await picked(site, f"{log}/matches?text=refused&excerpts=1", "count", "lines", "parts") == (
        3,
        [{"line": 1, "count": 2, "text": "Refused, refused"}, {"line": 4, "count": 1, "text": "a.b REFUSED"}],
        [0, 150],
    )
    assert [(await site.get(f"{log}/matches?text={text}")).json["count"] for text in ("31m", ".", "(")] == [0, 1, 0]
    assert (await site.get(f"{log}/matches")).status == 400


@pytest.mark.parametrize(("line", "before", "listed"), [(1, 0, [1, 2]), (38, 35, [36, 37, 38, 39])])
async def test_all_matches_are_counted_and_those_around_a_line_are_listed(site, line, before, listed):
    log = await failed(site, OUTPUT)
    found = await picked(site, f"{log}/matches?text=line&limit=2&line={line}", "count", "before", "lines")
    assert found == (5_000, before, [{"line": number, "count": 1} for number in listed])


async def test_the_last_line_of_the_history_is_plain_text(site):
    await failed(site, b"10 %\r\x1b[31mFATAL\x1b(B\x1b[m " + b"\x1b]8;;file:///" + b"d" * 300 + b"\x07disk\n\x1b[0m\n")
    assert (await site.get("/v1/history")).json["runs"][0]["last_line"] == "FATAL disk"
