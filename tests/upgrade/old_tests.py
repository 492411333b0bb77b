"""Prepares the tests and the manual of the last release, so that `.ci/release` can run them against this one.

The copy has this release's product, so each node, worker, command and application in it is new. old_tests.toml lists
all other changes in the copy. Then `pytest @selected` runs the tests.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
LIST = Path(__file__).with_suffix(".toml")
#: The folders that come from this release: the product, and the wheels with which the tests mix releases.
REPLACED = ("peercron", "deploy", "tests/upgrade/releases")


def prepare(listed: dict[str, Any], sources: Path, folder: Path) -> None:
    """Copy the sources into a new folder, and make the listed changes. Raises ValueError if one does not fit."""
    shutil.copytree(sources, folder)
    for name in REPLACED:
        shutil.rmtree(folder / name)
        shutil.copytree(ROOT / name, folder / name)
    for path in folder.glob("tests/**/*.py"):
        text = path.read_text(encoding="utf-8")
        for old, new in listed["moved"].items():
            text = text.replace(old, new)
        path.write_text(text, encoding="utf-8")
    for correction in listed.get("corrections", []):
        for edit in correction["edits"]:
            _replace_once(folder / edit["file"], edit["was"], edit["is"])
    (folder / "selected").write_text("".join(f"{each}\n" for each in listed["selected"]), encoding="utf-8")


def _replace_once(path: Path, old: str, new: str) -> None:
    text = path.read_text(encoding="utf-8")
    if (count := text.count(old)) != 1:
        raise ValueError(f"{path} has {old!r} {count} times; an edit in {LIST.name} must match once")
    path.write_text(text.replace(old, new), encoding="utf-8")


def main() -> None:
    listed = tomllib.loads(LIST.read_text(encoding="utf-8"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--commit", action="version", version=listed["commit"], help="print the release's commit")
    parser.add_argument("sources", type=Path, help="the files of that commit")
    parser.add_argument("folder", type=Path, help="where to put the copy")
    arguments = parser.parse_args()
    prepare(listed, arguments.sources, arguments.folder)
    for correction in listed.get("corrections", []):
        sys.stdout.write(f"corrected: {correction['wrong_result']}\n")
        sys.stdout.writelines(f"  {file}\n" for file in dict.fromkeys(edit["file"] for edit in correction["edits"]))


if __name__ == "__main__":
    main()
