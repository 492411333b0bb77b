"""Converts jobs between the form that people write (jobs.toml, JSON bodies) and the definitions of `peercron.core`.

The modules `triggers`, `task_kinds`, `modes`, `policies` and `health_checks` each read and render one part of a job.
`parse` and `render` put the parts together.

>>> spec = read_job({"name": "hello", "every": "5s", "shell": "echo hello"})
>>> spec.definition.trigger
EveryTrigger(every_ms=5000, anchor_ms=0)
>>> render_job(spec.definition)
{'name': 'hello', 'every': '5s', 'shell': 'echo hello'}
"""

from __future__ import annotations

from peercron.jobspec.params import read_params
from peercron.jobspec.parse import JobsDocument, JobSpec, document_steps, read_document, read_job
from peercron.jobspec.render import render_document, render_head, render_job

__all__ = [
    "JobSpec",
    "JobsDocument",
    "document_steps",
    "read_document",
    "read_job",
    "read_params",
    "render_document",
    "render_head",
    "render_job",
]
