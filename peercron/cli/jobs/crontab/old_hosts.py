"""Keeps the lines of a crontab together on the node that is their old host."""

from __future__ import annotations

import re
from dataclasses import replace

from peercron.cli.jobs.crontab.read import CrontabFile
from peercron.core.limits import NAME_LENGTH_MAX


def kept_together(crontab: CrontabFile, node: str) -> CrontabFile:
    """Return the crontab with `together_on = node` in each job."""
    jobs = tuple(job | {"together_on": node} for job in crontab.report.jobs)
    return replace(crontab, report=replace(crontab.report, jobs=jobs))


def as_node_name(host: str) -> str:
    """Return the name of a host as a valid name of a node.

    >>> as_node_name("web1.example.org"), as_node_name("[fd00::1]")
    ('web1.example.org', 'fd00-1')
    """
    return re.sub(r"[^A-Za-z0-9._]+", "-", host).strip(".-")[:NAME_LENGTH_MAX] or "host"
