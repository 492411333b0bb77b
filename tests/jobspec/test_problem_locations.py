"""Problems in a job file are reported with line and job. Equal problems are summed up."""

from __future__ import annotations

from peercron.errors import ConfigError, Problem
from peercron.jobspec.jobs_toml import JobsFile, parse_jobs
from peercron.jobspec.problem_locations import located


def shown(text: str, *problems: Problem) -> list[str]:
    return [str(problem) for problem in located(ConfigError(problems), JobsFile("f", text, parse_jobs(text))).problems]


def test_equal_problems_of_jobs_with_different_names_are_summed_up() -> None:
    text = "".join(f'[[jobs]]\nname = "{name}"\ntimeout = "soon"\n' for name in ("ant", "bee", "cat", "dog", "elk"))
    problems = [Problem(f"jobs[{n}].timeout", "must be a duration") for n in range(5)]
    assert shown(text, *problems, Problem("jobs[4].every", "must be a duration")) == [
        "f:3: job ant: timeout: must be a duration",
        "f:6: job bee: timeout: must be a duration",
        "f:9: job cat: timeout: must be a duration",
        "… and 2 more like this",
        "f:13: job elk: every: must be a duration",
    ]


def test_a_mistake_in_each_job_of_a_large_file_is_reported_at_once() -> None:
    jobs = 2_000  # so many that searching all lines for each problem would take half a minute
    text = '[[jobs]]\nname = "a"\n' * jobs
    assert shown(text, *[Problem(f"jobs[{n}].shell", "required") for n in range(jobs)])[3:] == [
        "… and 1,997 more like this"
    ]
