"""Converts jobs between the form that people write (jobs.toml, JSON bodies) and the definitions of `peercron.core`.

The modules `triggers`, `task_kinds`, `modes`, `policies` and `health_checks` each read and render one part of a job.
`parse` and `render` put the parts together. This file imports nothing, so that the command line can read the text of
a job file without loading msgspec.

>>> from peercron.formats.jobspec.parse import read_job
>>> from peercron.formats.jobspec.render import render_job
>>> spec = read_job({"name": "hello", "every": "5s", "shell": "echo hello"})
>>> spec.definition.trigger
EveryTrigger(every_ms=5000, anchor_ms=0, not_before_ms=0, not_after_ms=0, timezone='UTC')
>>> render_job(spec.definition)
{'name': 'hello', 'every': '5s', 'shell': 'echo hello'}
"""
