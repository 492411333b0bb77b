r"""Converts crontabs to jobs. Parses them like Debian's cron(8), and reports where a job would behave differently.

>>> report = convert("MAILTO=ops\n*/5 * * * * beat %hello\n", Options(timezone="UTC"))
>>> [(line.number, line.result.value) for line in report.lines]
[(1, 'environment'), (2, 'imported')]
"""

from __future__ import annotations

from peercron.cli.jobs.crontab.conversion import Line, Options, Report, Result, convert

__all__ = ["Line", "Options", "Report", "Result", "convert"]
