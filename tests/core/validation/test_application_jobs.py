"""Limits of the task of an application job."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.limits import APPLICATION_DATA_BYTES_MAX, NAME_LENGTH_MAX, TARGET_LENGTH_MAX
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.reasons import coded
from peercron.core.validation.application_jobs import flaw_of_application_task

TASK = ApplicationTask("shop:report")


@pytest.mark.parametrize(
    ("key", "most"),
    [
        ("function", TARGET_LENGTH_MAX),
        ("schedule", TARGET_LENGTH_MAX),
        ("version", NAME_LENGTH_MAX),
        ("store", NAME_LENGTH_MAX),
    ],
)
def test_texts_are_short_and_printable(key, most):
    assert flaw_of_application_task(replace(TASK, **{key: "x" * most})) == ""
    for text in ("x" * (most + 1), "a\nb"):
        assert flaw_of_application_task(replace(TASK, **{key: text})) == coded(
            "printable_max", f"application.{key}", most
        )


def test_the_data_is_limited_in_bytes():
    assert flaw_of_application_task(replace(TASK, data="x" * APPLICATION_DATA_BYTES_MAX)) == ""
    flaw = flaw_of_application_task(replace(TASK, data="é" * APPLICATION_DATA_BYTES_MAX))
    assert flaw == coded("application_data_max", APPLICATION_DATA_BYTES_MAX)
