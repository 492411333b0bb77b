"""Prints constraints for pip: the lowest allowed version of each package that peercron or a user's extra needs."""

from __future__ import annotations

import sys
import tomllib

from packaging.requirements import Requirement

from tests.style.project_tools import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
#: These extras serve the project itself. Users do not install them.
OWN_EXTRAS = ("dev", "bench")


def lowest(requirement: Requirement) -> str:
    """Return a constraint such as `click==8.4`. Raises ValueError if the requirement has no lower bound."""
    bounds = [each.version for each in requirement.specifier if each.operator in (">=", "==")]
    if len(bounds) != 1:
        raise ValueError(f"pyproject.toml: {requirement} must have one lower bound")
    return f"{requirement.name}=={bounds[0]}"


def lowest_versions() -> list[str]:
    extras = [lines for name, lines in PROJECT["optional-dependencies"].items() if name not in OWN_EXTRAS]
    return [lowest(Requirement(line)) for lines in (PROJECT["dependencies"], *extras) for line in lines]


if __name__ == "__main__":
    sys.stdout.write("\n".join(lowest_versions()) + "\n")
