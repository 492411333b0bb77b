"""Compares what a job asks of its process with a process that it shares with an application or a test."""

from __future__ import annotations

import os
from collections.abc import Mapping


def difference(variables: Mapping[str, str], cwd: str = "", *, whose: str, advice: str) -> str:
    """Return why a job with these variables and this directory must not run in this process, or ""."""
    names = [name for name, value in variables.items() if os.environ.get(name) != value]
    names += ["cwd"] if cwd and os.path.realpath(cwd) != os.getcwd() else []
    return f"the job runs in {whose} process, which has another {', '.join(names)}; {advice}" if names else ""
