"""Random output with escape sequences, and what the terminal emulator pyte shows of it."""

import random
import unicodedata
from collections import Counter
from typing import NamedTuple

import pyte

WORDS = [
    "FATAL",
    "disk full",
    "50 %",
    "a",
    "<b>&amp;",
    "größe",
    "日本語",
    "한글",
    "🎉",
    "e\u0301",
    "שלום",
    " ",
    "[0m",
    ";",
]
SEQUENCES = [
    "\r",
    "\r",
    "\r\n",
    "\n",
    "\n",
    "\n",
    "\b",
    "\b\b",
    "\t",
    "\x07",
    "\0",
    "\x0e",
    "\x0f",
    "\v",
    "\f",
    "\x1b(B\x1b[m",
    "\x1b)0",
    "\x1b7",
    "\x1b8",
    "\x1bM",
    "\x1bD",
    "\x1bE",
    "\x1b=",
    "\x1b[s",
    "\x1b[u",
    "\x1b[?25l",
    "\x1b[?25h",
    "\x1b[?2004h",
    "\x1b[2 q",
    "\x1b[K",
    "\x1b[1K",
    "\x1b[2K",
    "\x1b[J",
    "\x1b[1J",
    "\x1b]0;a title\x07",
    "\x1b]8;;file:///tmp/ä\x1b\\",
    "\x1b]8;;\x07",
    "\x1b[3;7H",
    # pyte reads on in the next line, and the dashboard does not.
    "\x1b]0;never ended\nhidden\x07\n",
    "\x1b[31\nmissing\n",
]
#: pyte does not know these, and would print their parameters or drop the text after them. It does not get them.
UNKNOWN_TO_PYTE = ["\x1bPq#0;2\x1b\\", "\x1b_Gf=1\x1b\\", "\x1b[38:2::1:2:3m", "\u202e", "\u2066"]


class RandomOutput(NamedTuple):
    data: bytes
    #: The printable characters on the screen of pyte.
    on_terminal: Counter[str]
    #: The rows of that screen.
    rows: list[str]


def printable_characters(text):
    return Counter(each for each in unicodedata.normalize("NFD", text) if not each.isspace())


def random_piece(chance, *, stays_in_row):
    colour = chance.choice(["0", "1;31", "92", f"38;5;{chance.randrange(256)}", f"48;2;{chance.randrange(256)};9;99"])
    move = f"\x1b[{chance.choice(['', 0, 1, 2, 5, 12])}{chance.choice('CDGXP@' if stays_in_row else 'ABCDEFGLMXP@d')}"
    sequence = chance.choice(["\r", "\n", "\b", "\t", "\x1b[K", "\x1b[1K", "\x1b[2K"] if stays_in_row else SEQUENCES)
    kinds = [chance.choice(WORDS), sequence, f"\x1b[{colour}m", move, chance.choice(UNKNOWN_TO_PYTE)]
    return chance.choices(kinds, [10, 6, 2, 3, 1])[0]


def random_output(seed, *, pieces=60, stays_in_row=False):
    chance = random.Random(seed)
    chosen = [random_piece(chance, stays_in_row=stays_in_row) for _ in range(pieces)]
    screen = pyte.Screen(400, 300)
    screen.set_mode(pyte.modes.LNM)  # as the driver of a terminal does, which adds a carriage return to each line feed
    pyte.ByteStream(screen).feed("".join(each for each in chosen if each not in UNKNOWN_TO_PYTE).encode())
    cells = [screen.buffer[y] for y in range(max(screen.buffer, default=0) + 1)]
    rows = ["".join(row[x].data for x in range(max(row, default=0) + 1)).rstrip(" ") for row in cells]
    return RandomOutput("".join(chosen).encode(), printable_characters("".join(rows)), rows)


def random_chunks(data, seed):
    chance = random.Random(seed)
    cuts = sorted(chance.sample(range(len(data) + 1), chance.choice([1, len(data) // 10, len(data) // 2])))
    return [data[start:end] for start, end in zip([0, *cuts], [*cuts, len(data)], strict=True)]
