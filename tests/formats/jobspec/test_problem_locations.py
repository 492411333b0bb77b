"""Problems in a job file are reported with line and job. Equal problems are summed up."""

from __future__ import annotations

from peercron.errors import ConfigError, Problem
from peercron.formats.jobspec.jobs_file import JobsFile
from peercron.formats.jobspec.jobs_toml import parse_jobs
from peercron.formats.jobspec.problem_locations import located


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


def test_a_problem_outside_the_jobs_has_the_line_of_its_key_if_the_file_sets_it() -> None:
    problems = Problem("defaults.timeout", "must be a duration"), Problem("owner", "required")
    assert shown('[defaults]\ntimeout = "soon"\n', *problems) == [
        "f:2: defaults.timeout: must be a duration",
        "owner: required",
    ]


def test_a_job_in_json_has_the_line_of_its_name_unless_that_is_ambiguous() -> None:
    text = '{"jobs": [\n{"name": "ant"},\n{"name": "bee"},\n{"after": ["bee"]}\n]}'
    assert shown(text, *[Problem(f"jobs[{n}].shell", "required") for n in range(3)]) == [
        "f:2: job ant: shell: required",
        "f: job bee: shell: required",
        "f: jobs[2].shell: required",
    ]


def test_a_problem_in_a_list_has_the_line_of_the_list() -> None:
    text = '[[jobs]]\nname = "ant"\ntags = [1]\n'
    assert shown(text, Problem("jobs[0].tags[0]", "must be text")) == ["f:3: job ant: tags[0]: must be text"]


def test_only_fifty_kinds_of_problems_are_listed() -> None:
    lines = shown('owner = "me"', *[Problem("k" * n, "unknown key") for n in range(1, 53)])
    assert lines[49:] == [f"{'k' * 50}: unknown key", "… and 2 other kinds of problems"]


def test_a_key_of_a_table_is_not_mistaken_for_that_of_another_table() -> None:
    text = '[[jobs]]\nname = "a"\n[jobs.retry]\nmax = 1\n[defaults]\nretry = {max = -1}\n[pools]\n"a.b" = {size = 0}\n'
    problems = Problem("defaults.retry.max", "wrong"), Problem("pools.a.b.size", "wrong")
    assert shown(text, *problems) == ["f:6: defaults.retry.max: wrong", "f:8: pools.a.b.size: wrong"]
