"""The runs that a pause does not stop: what the command line says about them, and how it cancels those of a job."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final, cast

from peercron.cli.options import Options
from peercron.cli.output import short_name
from peercron.cli.route_paths import run_parameters
from peercron.errors import PeercronError, Refused
from peercron.formats.api import routes
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.jobs import JobView
    from peercron.formats.api.runs import RunView

#: The longest page of the API. A job has far fewer live runs; see `core.limits.LIVE_RUNS_PER_JOB_MAX`.
RUNS_PER_READ: Final = 1_000
_OF_SLICES: Final = "a run in mode slice cannot be cancelled: it goes on until its slice ends, or its job is deleted"


def note_on_job(job: JobView) -> str:
    """Return what goes on although the job is paused, and how to stop it. Empty: nothing does."""
    count = job["running"] + job["queued"]
    if not count:
        return _OF_SLICES if _runs_unreported(job) else ""
    retries = cast("int", job.get("retry", {}).get("max", 0))
    more = f", {'each ' * (count > 1)}with up to {counted(retries, 'retry', 'retries')}" * bool(retries)
    stop = f"to stop {'them' if count > 1 else 'it'}: peercron run cancel --job {shlex.quote(short_name(job['key']))}"
    return f"{counted(count, 'active run goes', 'active runs go')} on{more}; {stop}"


def nothing_cancelled(options: Options, name: str) -> str:
    """Return why no run of this job was cancelled."""
    return _OF_SLICES if _runs_unreported(options.get(routes.GET_JOB.of(name))) else f'job "{name}" has no active run'


def _runs_unreported(job: JobView) -> bool:
    """Return whether the cluster learns of the job's runs only when they have ended."""
    return job["mode"] == "slice" and job.get("on_absent") != "fill"


def note_on_cluster(options: Options) -> str:
    """Return what goes on although the cluster is paused. Empty: nothing does."""
    with suppress(PeercronError):  # the pause holds, and must not look as if it had failed
        if not any(options.get(routes.LIST_RUNS, state=state, limit=1)["runs"] for state in ("running", "queued")):
            return ""
    return "active runs go on, with their retries; to stop those of a job: peercron run cancel --job NAME"


def cancel_runs_of(options: Options, job: str) -> Iterator[RunView]:
    """Cancel the active runs of a job, and yield each. Waiting runs come first, so that no cancel lets one start."""
    from peercron.formats.api import runs as api
    from peercron.formats.api.endpoint import NoFields

    options.get(routes.GET_JOB.of(job))  # refuses an unknown job
    page = options.get(routes.LIST_RUNS, job=job, limit=RUNS_PER_READ)
    active = [run for run in page["runs"] if run["finished_at"] is None]
    for run in sorted(active, key=lambda run: run["state"] != "queued"):
        try:
            yield options.call(api.CANCEL, NoFields(), run_parameters(run["id"]))
        except Refused as error:
            if error.code != "conflict":  # the run has ended meanwhile
                raise
