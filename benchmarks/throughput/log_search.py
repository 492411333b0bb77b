"""Measures the processor time of a search in 16 MiB of output, beside another checkout and beside `grep -ic`.

    python -m benchmarks.throughput.log_search ../release

`grep` sees the bytes, not what a terminal shows.
"""

from __future__ import annotations

import argparse
import os
import resource
import subprocess
import sys
import tempfile
from pathlib import Path

from benchmarks.support.cluster import THIS_CHECKOUT
from benchmarks.support.report import markdown_table

MIB = 1 << 20
TEXT = "refused"
#: Each kind has all letters of TEXT in each line, so no line is skipped unread.
KINDS = {
    "plain lines": "{} INFO user fetched 17 records from the queue\n",
    "lines with tabs": "{}\tINFO\tuser fetched\t17 records\n",
    "colours": "\x1b[2m{}\x1b[0m \x1b[32mINFO\x1b[0m user \x1b[1mfetched\x1b[m\x1b[K 17 records\n",
    "progress bars": "{} user fetched █░░ 10 %\ruser fetched ██░ 60 %\r\x1b[Kuser fetched ███ 100 %\n",
    "one line": "{} user fetched 17 records, ",
    "cursor moves": "{} user\x1b[3D fetched\b\b\x1b[5C 17\x1b[2P records\n",
    # The search shows lines only once that differ in nothing but digits. These also differ in letters.
    "progress bars, each line new": "{1} user fetched █░░ 10 %\ruser fetched ██░ 60 %\r\x1b[K{1} fetched ███ 100 %\n",
    "cursor moves, each line new": "{1} user\x1b[3D fetched\b\b\x1b[5C 17\x1b[2P records\n",
}
_LETTERS = str.maketrans("0123456789", "abcdefghij")
_TIMED = """import sys, time
path, text = sys.argv[1:]
{}
start = time.process_time()
{}
print(time.process_time() - start)"""
_THIS = _TIMED.format(
    """from peercron.outputs.reading import line_index, lines, matches
from peercron.formats.api.run_logs import MatchesQuery
from peercron.formats.outputs.pieces import split_at_segments""",
    """pieces, index = split_at_segments(0, open(path, "rb").read()), line_index.LineIndex()
for piece in pieces: index.add(piece)
found = matches.Matches(lines.NumberedLines(index, None, counts_dropped=True), MatchesQuery(text=text))
for piece in pieces: found.feed(piece)
found.finish()
assert found.count == 1""",
)


def python_s(checkout: Path, program: str, path: Path) -> float:
    environment = {**os.environ, "PYTHONPATH": str(checkout.resolve())}
    command = [sys.executable, "-c", program, str(path), TEXT]
    return float(subprocess.check_output(command, cwd=path.parent, env=environment))


def grep_s(path: Path) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.check_output(["grep", "-icF", TEXT, str(path)])
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("release", type=Path, help="a checkout of release 0.7.0 or later")
    release = parser.parse_args().release
    if not (release / "peercron" / "__main__.py").is_file():  # Python would take the installed code instead
        parser.error(f"{release} is no checkout of peercron")
    has_moved = (release / "peercron/outputs").is_dir()
    other = _THIS if has_moved else _THIS.replace("outputs.reading", "daemon.http.outputs")
    rows = [["processor time in s, for 16 MiB", "this", "other", "grep"]]
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "output"
        for kind, line in KINDS.items():
            numbers = range(16 * MIB // len(line))
            data = "".join(line.format(number, str(number).translate(_LETTERS)) for number in numbers).encode()
            path.write_bytes(data[: 16 * MIB - 16] + b" \nREFUSED\n")
            times_s = python_s(THIS_CHECKOUT, _THIS, path), python_s(release, other, path), grep_s(path)
            rows.append([kind, *(f"{each:.2f}" for each in times_s)])
    print(markdown_table(rows))


if __name__ == "__main__":
    main()
