"""The writer of a live output shows its progress and its failure without a file."""

from __future__ import annotations

from contextlib import closing

from peercron.execution.outputs.segments import WriterStatus, written_segments


def test_the_status_shows_even_if_python_was_built_with_old_headers(tmp_path, monkeypatch):
    for name in ("F_OFD_SETLK", "F_OFD_GETLK"):
        monkeypatch.delattr(f"fcntl.{name}", raising=False)
    with closing(WriterStatus(path := f"{tmp_path}/output/1-a.log")) as status:
        status.set_segments(2)
        assert (written_segments(path), written_segments(f"{tmp_path}/output/2-a.log")) == (2, 0)
        status.set_failed()
        assert written_segments(path) is None
    assert written_segments(path) == 0
