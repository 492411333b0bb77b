"""Writes the golden files again: `python -m tests.formats.wire.golden`.

Tests compare these files with the bytes that the code writes now. Clusters have such bytes on their disks. So if
a published release writes them, they may change only together with the FORMAT of their module in
`peercron.formats.wire`.
"""

from __future__ import annotations

from peercron.core.stored_format import TAGS
from peercron.formats.wire import codec
from peercron.formats.wire.snapshot import blocks, freeze
from tests.formats.wire import format_listing, test_codec, test_snapshot, test_snapshot_file
from tests.formats.wire.random_rows import COMMANDS


def main() -> None:
    lines = [f"{TAGS[type(x)]} {codec.pack_proposal(test_codec.proposal(x)).hex()}\n" for x in COMMANDS]
    test_codec.GOLDEN.write_text("".join(lines))
    format_listing.GOLDEN.write_text("".join(f"{line}\n" for line in format_listing.format_lines()))
    state = test_snapshot.golden_state()
    test_snapshot.GOLDEN.write_text(b"".join(blocks(freeze(state))).hex() + "\n")
    test_snapshot_file.GOLDEN.write_text(test_snapshot_file.file_of(state).hex() + "\n")


main()
