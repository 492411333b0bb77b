"""The question before a dangerous command."""

from __future__ import annotations

import os
import sys

import click
import pytest

from peercron.cli.options import confirm


def test_the_lines_before_a_question_are_wrapped_between_words(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[str] = []
    monkeypatch.setenv("COLUMNS", "30")
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(os, "isatty", lambda _: True)
    monkeypatch.setattr(click, "confirm", lambda question, **_: asked.append(question))
    confirm("c is offline, so it cannot hand over its outputs\nremove c?", yes=False)
    assert asked == ["c is offline, so it cannot\n  hand over its outputs\nremove c?"]
