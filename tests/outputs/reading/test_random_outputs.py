"""For random output, chunks, secrets and limits, no secret leaks, and each kept byte is at its true offset.

The expected output is not made by masking. It is built beside the printed one, with a mask in place of each secret.
"""

import base64
import gzip
import json
import random
import re
import string
from itertools import accumulate, pairwise
from typing import NamedTuple
from urllib.parse import quote

import pytest

from peercron.clock import ManualClock
from peercron.core.limits import OUTPUT_SEGMENT_BYTES as SEGMENT
from peercron.execution.outputs import forwarder
from peercron.execution.outputs.copies import make_copy
from peercron.execution.outputs.output import Output, split_tail
from peercron.execution.outputs.segments import SegmentWriter, parse_name
from peercron.system.redaction import secret_forms
from peercron.system.redaction.masking import MASK, Mask, MaskedStream
from peercron.system.telemetry.counters import LOG_DROPS
from peercron.system.telemetry.job_lines import Origin
from tests.execution.outputs.manual_log import ManualLog
from tests.outputs.copies.test_output_copies import two_sites

#: Each secret value has a random word of capitals, and nothing else has so many in a row.
WORD_CHARS = 10
FORMS = (
    str,
    quote,
    lambda text: json.dumps(text)[1:-1],
    lambda text: base64.b64encode(text.encode()).decode(),
    lambda text: text.encode().hex(),
)
GAP = re.compile(rb"\n\.\.\. (\d+) bytes dropped \.\.\.\n")


class Case(NamedTuple):
    secrets: list[str]
    #: No answer may have any of these.
    traces: list[bytes]
    chunks: list[bytes]
    masked: bytes
    bytes_max: int
    #: How often the log may be read while the output is written.
    reads: tuple[int, ...] = (0, 3, 30)


def random_secret(chance):
    """Return a secret, and the texts that a job may take out of it."""

    def value():
        rest = chance.choices(string.ascii_uppercase + "\"/+=&'Ü", k=chance.choice([0, 6, 50, 150]))
        return "".join(chance.choices(string.ascii_uppercase, k=WORD_CHARS) + rest)

    if chance.random() < 0.4:
        return (secret := value()), [secret]
    password, key = value(), [value() for _ in range(3)]
    document = {"user": "ann", "db": [{"password": password}], "private_key": "\n".join(key)}
    secret = json.dumps(document, indent=chance.choice([None, 2]), ensure_ascii=chance.random() < 0.5)
    return secret, [secret, password, document["private_key"]]


def random_case(seed):
    """Every fourth output has several segments. A secret lies across the border of each."""
    chance = random.Random(seed)
    secrets, parts = zip(*(random_secret(chance) for _ in range(chance.randint(1, 3))), strict=True)
    texts = [text for each in parts for text in each]
    printable = [form(text).encode() for text in texts for form in FORMS]
    printable += [line.encode() for text in texts if not text.startswith("{") for line in text.splitlines()]
    size = chance.randint(4 * SEGMENT, 5 * SEGMENT) if seed % 4 == 0 else chance.randint(1, 30_000)
    printed, masked, cuts = bytearray(), bytearray(), []
    while len(masked) < size:
        width = chance.choice([0, 0, 5, 80, 80, 900, 900, size // 100])
        plain = b" <%d %s" % (len(masked), chance.choice([b"x", "ä".encode(), b"\t"]) * width)
        plain += chance.choice([b"> ", b">\n", b">\n\n"])
        if (room := -len(masked) % SEGMENT - 2) > 0 and len(plain) + len(MASK) >= room:
            plain = b" " * room
        printed += plain
        masked += plain
        if chance.random() < 0.4 or len(masked) % SEGMENT == SEGMENT - 2:
            secret = chance.choice(printable)
            cuts += [len(printed) + chance.randint(0, len(secret)) for _ in range(chance.randrange(3))]
            printed += secret
            masked += MASK
    printed += (end := chance.choice([b" end", b" end\n"]))
    cuts = sorted({0, len(printed), *cuts, *chance.choices(range(len(printed)), k=20)})
    chunks = [bytes(printed[start:stop]) for start, stop in pairwise(cuts)]
    traces = {found for text in texts for found in re.findall(rb"(?<![A-Z])[A-Z]{10}", text.encode())}
    traces |= {each[-16:] for each in printable if each.isalnum()}
    return Case(list(secrets), sorted(traces), chunks, bytes(masked + end), chance.randint(1, 3 * SEGMENT))


def check_no_secret(case, data, where):
    assert not [trace for trace in case.traces if trace in data], f"a secret is in {where}"


def check_part(case, data, offset, where):
    check_no_secret(case, data, where)
    is_true = case.masked[offset : offset + len(data)] == data
    assert is_true, f"{where}: not the output at offset {offset}"


def check_text(case, text, offset, where):
    """Check an output with notes for its gaps, which must reach the end."""
    parts = GAP.split(text)
    for data, gap in zip(parts[::2], [*parts[1::2], 0], strict=True):
        check_part(case, data, offset, where)
        offset += len(data) + int(gap)
    assert offset == len(case.masked), f"{where}: the end is not at its offset"


def write_and_forward(case, path, data_dir, chance):
    """Write the output while a log is read now and then, and its node restarts. Returns the tail and the log."""
    clock = ManualClock(wall_ms=1_000)
    output, log = Output(str(path), case.bytes_max, clock), ManualLog(data_dir, clock)
    output.hide(Mask(case.secrets))
    log.forwarder.follow(path.name, origin := Origin("default/hello", "7f/1", 1))
    reads_per_chunk = chance.choice(case.reads) / len(case.chunks)
    for chunk in case.chunks:
        output.write(chunk)
        clock.advance(0.001)
        if chance.random() < reads_per_chunk:
            log.settle()
            log.forwarder.finish()
            log.start()
            log.forwarder.follow(path.name, origin)
    output.finish()
    log.forwarder.end(path.name)
    log.settle()
    return output.tail(), log


def check_files(case, path):
    kept = {}
    for file in sorted(path.parent.glob(f"{path.name}*")):
        _, number, has_times = parse_name(file.name)
        check_no_secret(case, data := file.read_bytes(), "a file")
        if not has_times:
            check_part(case, data, number * SEGMENT, "a file")
            kept[number] = len(data)
    newest = range(max(0, len(case.masked) - max(1, case.bytes_max - SEGMENT)), len(case.masked), SEGMENT)
    assert {0, (len(case.masked) - 1) // SEGMENT, *(offset // SEGMENT for offset in newest)} <= kept.keys()
    assert min(len(case.masked), case.bytes_max) <= sum(kept.values()) <= max(case.bytes_max, SEGMENT) + 2 * SEGMENT
    check_text(case, gzip.decompress(make_copy(path)), 0, "the copy")


def check_forwarded(case, log, dropped_bytes):
    """The lines stand in the output in this order. With the dropped bytes, they make up all of it."""
    whole, offset, size = case.masked.removesuffix(b"\n") + b"\n", 0, 0
    for record in log.records:
        line = record["line"].encode() + (b"" if record.get("partial") else b"\n")
        check_no_secret(case, line, "the log")
        offset = whole.find(line, offset)
        assert offset >= 0, "the log: a line is not the next one"
        offset, size = offset + len(line), size + len(line)
    assert size + dropped_bytes == len(whole), "the log: bytes are neither forwarded nor counted"


async def check_answers(case, site, url, chance):
    async def ask(path):
        answer = await site.get(path)
        assert answer.status == 200, answer.text
        check_no_secret(case, answer.body, "an answer")
        return answer

    await ask(url)
    for offset in (0, chance.randrange(len(case.masked))):
        check_text(case, (await ask(f"{url}/log?offset={offset}")).body, offset, "an answer")
    every = case.masked.decode().split("\n")
    starts = [0, *accumulate(len(line.encode()) + 1 for line in every)]
    for line in (1, chance.randint(1, len(every)), len(every)):
        page = (await ask(f"{url}/log/lines?gaps=1&line={line}&before=9&limit=9")).json
        for number, text in zip(page["numbers"], page["lines"], strict=True):
            is_cut = page["gap"] and starts[number - 1] // SEGMENT != starts[number] // SEGMENT
            assert text.strip("\ufffd") in every[number - 1] if is_cut else text == every[number - 1]
    for match in (await ask(f"{url}/log/matches?gaps=1&excerpts=1&text=***")).json["lines"]:
        assert "***" in every[match["line"] - 1]
    assert (await site.get(f"{url}/log/matches?text={quote(chance.choice(case.traces))}")).json["count"] == 0


@pytest.fixture
async def check(start_site, tmp_path):
    owner, other = await two_sites(start_site, tmp_path)
    await owner.put_job(nodes=["n1"])

    async def check_seed(seed, case=None):
        case, chance, dropped_before = case or random_case(seed), random.Random(seed), LOG_DROPS.job_bytes
        run_id = (await owner.run_job())["id"]
        path = owner.node.folder / f"{await owner.node.start_attempt(run_id)}.log"
        (data_dir := tmp_path / f"seed{seed}").mkdir()
        (data_dir / "output").symlink_to(path.parent)
        tail, log = write_and_forward(case, path, data_dir, chance)
        await owner.node.finish_attempt(run_id, tail, exit_code=seed % 2)
        check_files(case, path)
        before, text = split_tail(tail)
        check_part(case, text.encode(), before, "the tail")
        check_forwarded(case, log, LOG_DROPS.job_bytes - dropped_before)
        for site in (owner, other):
            await check_answers(case, site, f"/v1/runs/{quote(run_id, safe='')}", chance)

    return check_seed


@pytest.mark.parametrize("first", [0, 4, *(pytest.param(n, marks=pytest.mark.exhaustive) for n in range(8, 60, 4))])
async def test_no_secret_leaks_and_each_kept_byte_is_at_its_true_offset(check, first):
    for seed in range(first, first + 4):
        await check(seed)


def fixed_case():
    """A password from a document is cut in two. The log is read only after a segment has been dropped."""
    lines = b"".join(b"%0999d\n" % number for number in range(4 * SEGMENT // 1_000))
    chunks, masked = [b"ABCDE", b"FGHIJ\n", lines], MASK + b"\n" + lines
    return Case(['{"password": "ABCDEFGHIJ"}'], [b"ABCDEFGHIJ"], chunks, masked, SEGMENT, reads=(0,))


async def test_nothing_is_noticed_while_no_rule_is_broken(check):
    await check(0, fixed_case())


def masks_each_chunk_alone(patch):
    feed = MaskedStream.feed
    patch.setattr(MaskedStream, "feed", lambda self, chunk, is_last=False: feed(self, chunk, is_last=True))


def does_not_look_into_documents(patch):
    patch.setattr(secret_forms, "values_inside", lambda _secret: iter(()))


def loses_a_byte_at_the_start_of_a_segment(patch):
    write = SegmentWriter.write

    def lossy(self, chunk, now_ms):
        room = -self.size % SEGMENT or SEGMENT
        write(self, chunk[:room] + chunk[room + 1 :], now_ms)

    patch.setattr(SegmentWriter, "write", lossy)


def forwards_across_a_gap(patch):
    read = forwarder.read_piece
    patch.setattr(forwarder, "read_piece", lambda path, at, *more: read(path, at, *more)._replace(offset=at))


@pytest.mark.parametrize(
    ("break_rule", "failure"),
    [
        (masks_each_chunk_alone, "a secret is in a file"),
        (does_not_look_into_documents, "a secret is in a file"),
        (loses_a_byte_at_the_start_of_a_segment, "a file: not the output at offset"),
        (forwards_across_a_gap, "the log: "),
    ],
)
async def test_a_broken_rule_is_noticed(check, monkeypatch, break_rule, failure):
    break_rule(monkeypatch)
    with pytest.raises(AssertionError, match=failure):
        await check(0, fixed_case())
