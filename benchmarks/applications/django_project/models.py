"""The model in which the jobs record their runs."""

from __future__ import annotations

from django.db import models


class Run(models.Model):  # type: ignore[misc] # Django has no type hints
    """A run of a job. `slot` is the time at which it was due, in seconds since 1970."""

    job = models.TextField()
    slot = models.IntegerField()

    class Meta:
        db_table = "run"
        managed = False  # the benchmark creates the table

    def __str__(self) -> str:
        return f"{self.job} {self.slot}"
