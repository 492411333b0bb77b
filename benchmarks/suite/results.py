"""The raw results of one run: a JSON file for each measurement, which also says what was measured, and where."""

from __future__ import annotations

import hashlib
import json
import os
import platform
import re
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from benchmarks.support.cluster import BenchmarkFailed


@dataclass(frozen=True, slots=True)
class Origin:
    """The facts that all results on one page must share."""

    code: str
    version: str
    release_before: str
    machine: str
    tiny: bool


@dataclass(frozen=True, slots=True)
class Result:
    origin: Origin
    date: str
    arguments: list[str]
    seconds: float
    #: The share of all cores that other processes used just before the measurement.
    busy_percent: float
    #: The exit status. It is not 0 if the program has measured everything, but objects to what it has found.
    status: int
    figures: Any


def digest_of(package: Path) -> str:
    """Return a digest of the names and contents of the files in a package."""
    digest = hashlib.sha256()
    for path in sorted(package.rglob("*")):
        name = path.relative_to(package)
        if path.is_file() and not any(part.startswith((".", "__pycache__", "node_modules")) for part in name.parts):
            digest.update(bytes(name) + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()[:12]


def this_machine() -> str:
    facts = Path("/proc/cpuinfo").read_text(encoding="utf-8")
    model = re.search(r"^model name\s*: (.+)", facts, re.MULTILINE)
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    return (
        f"a {'virtual ' * ('hypervisor' in facts)}machine with {len(os.sched_getaffinity(0))} cores"
        f" ({model[1].strip() if model else platform.machine()}), {memory_gib:.0f} GiB"
        f" and Python {platform.python_version()}"
    )


def save(folder: Path, name: str, result: Result) -> None:
    """Write the result, so that an interruption leaves either all of it or nothing."""
    unfinished = folder / f"{name}.part"
    unfinished.write_text(json.dumps(asdict(result), indent=1) + "\n", encoding="utf-8")
    unfinished.replace(folder / f"{name}.json")


def load(folder: Path, names: Iterable[str]) -> dict[str, Result]:
    """Return those of these results that exist. Raises BenchmarkFailed if one is damaged."""
    found = {}
    for path in filter(Path.exists, (folder / f"{name}.json" for name in names)):
        try:
            fields = json.loads(path.read_bytes())
            found[path.stem] = Result(**fields | {"origin": Origin(**fields["origin"])})
        except (ValueError, TypeError, KeyError) as error:
            raise BenchmarkFailed(f"cannot read {path}: {error}; delete it to measure it again") from error
    return found


def require_origin(results: Mapping[str, Result], origin: Origin) -> None:
    """Raise BenchmarkFailed unless all results have this origin."""
    for name, result in results.items():
        for fact, value in asdict(result.origin).items():
            if value != getattr(origin, fact):
                raise BenchmarkFailed(
                    f"cannot mix results: {name} has {fact} = {value}, not {getattr(origin, fact)};"
                    " begin a new run with --again, or name another folder with --results"
                )
