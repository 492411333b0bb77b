"""The path parameters of jobs and runs, for `Options.call`."""

from __future__ import annotations

from peercron.formats.api.routes import checked_name


def job_parameters(name: str) -> dict[str, str]:
    return {"name": checked_name("job", name)}


def run_parameters(run_id: str) -> dict[str, str]:
    return {"id": checked_name("run", run_id)}
