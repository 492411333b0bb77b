"""Reads several job files and directories into one document, and remembers where each of its parts came from.

A single file needs neither the schema nor msgspec, so this module imports them only for several.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from dataclasses import field
from typing import Any, Final, NamedTuple
from unicodedata import normalize

from peercron.core.limits import PRUNED_OWNERS_MAX
from peercron.errors import ConfigError, Problem
from peercron.first_use import dataclass, lazy_pattern
from peercron.formats.jobspec.jobs_file import JobsFile
from peercron.formats.jobspec.jobs_toml import FILE_BYTES_MAX, open_jobs_file
from peercron.formats.jobspec.problem_locations import EQUAL_SHOWN, Locator, summarized
from peercron.formats.jobspec.scripts import SCRIPTS_BYTES_MAX, TOO_MANY_SCRIPTS, scripts_bytes

#: Maximum number of files in one change. Together they may be as large as one file.
FILES_MAX: Final = 20_000
#: The keys that apply only to their own file. Each other key is a section, such as `jobs`, which the files share.
_HEAD_KEYS: Final = ("version", "owner", "defaults")
_END_OF_KEY = lazy_pattern(r"[.\[]|$")

#: Maximum number of files and folders of any kind below one directory. It ends the search of a wrong path, such as /.
ENTRIES_MAX: Final = 200_000


class Origin(NamedTuple):
    """A file, and a key path within it, such as `jobs[2].name`."""

    file: JobsFile
    path: str


@dataclass(slots=True)
class FileSet:
    """Job files as one document.

    The document of a single file is that file's. That of several has no [defaults]: each job has got those of its file,
    and the file's owner.
    """

    files: list[JobsFile]
    document: dict[str, Any]
    #: A message for each thing in a directory that was left out, although it might have had jobs.
    skipped: list[str] = field(default_factory=list)
    #: The key path of each entry of a section of `document`, such as `jobs[7]` -> its origin. Empty for a single file.
    origins: dict[str, Origin] = field(default_factory=dict)
    _locators: dict[str, Locator] = field(default_factory=dict)

    def document_to_send(self, *, prune: bool) -> dict[str, Any]:
        """Return the document for `plan` and `apply`, which names the owners of all files. Raises ConfigError."""
        if prune:
            return self.document_to_prune()
        owners = dict.fromkeys([file.document.get("owner") or "" for file in self.files]) if self.files[1:] else {}
        more = list(filter(None, owners))[: PRUNED_OWNERS_MAX - 1]
        return self.document | {"more_owners": more} if len(owners) > 1 else self.document

    def document_to_prune(self) -> dict[str, Any]:
        """Return the document for a request with `prune`, which names the owners of all files.

        Raises ConfigError for a file that has jobs but no owner. A node checks a single file.
        """
        if len(self.files) == 1:
            return self.document
        problem = Problem("owner", "required with prune, which deletes the jobs of this owner that are in no file")
        if unowned := [file for file in self.files if file.document.get("jobs") and not file.document.get("owner")]:
            raise ConfigError([self.locator(file).located(problem) for file in unowned[:EQUAL_SHOWN]])
        owners = list(dict.fromkeys([file.document["owner"] for file in self.files if file.document.get("owner")]))
        head = ({"owner": owners[0]} if owners else {}) | ({"more_owners": owners[1:]} if owners[1:] else {})
        return self.document | head

    def with_file_names(self, error: ConfigError) -> ConfigError:
        """Return an error about `document` for programs: with several files, each key path begins with its file."""

        def named(problem: Problem) -> Problem:
            origin = self.origin(problem.path) if len(self.files) > 1 else None
            return Problem(f"{origin.file.name}: {origin.path}", problem.message) if origin else problem

        return ConfigError(map(named, error.problems))

    def origin(self, path: str) -> Origin | None:
        """Return where a key path of `document` came from. Returns None if it belongs to no single file."""
        if len(self.files) == 1:
            return Origin(self.files[0], path)
        for end in reversed([match.start() for match in _END_OF_KEY.finditer(path)]):
            if (found := self.origins.get(path[:end])) is not None:
                return Origin(found.file, found.path + path[end:])
        return None

    def located(self, error: ConfigError) -> ConfigError:
        """Return an error about `document` with files, lines and job names instead of key paths."""
        return summarized(error.problems, self._located)

    def locator(self, file: JobsFile) -> Locator:
        if file.name not in self._locators:
            self._locators[file.name] = Locator(file, is_only_file=len(self.files) == 1)
        return self._locators[file.name]

    def _located(self, problem: Problem) -> Problem:
        origin = self.origin(problem.path)
        return self.locator(origin.file).located(Problem(origin.path, problem.message)) if origin else problem


def open_file_set(paths: Sequence[str]) -> FileSet:
    """Read files and directories; "-" is standard input. A file that is reached twice counts once.

    Raises ConfigError, with files and lines, if a file cannot be read, if a directory has no job file, or if the files
    do not fit together. The jobs themselves are not checked: `read_document` or a node does that.
    """
    skipped = list[str]()
    files = _open_all(paths, skipped)
    if len(files) == 1:
        return FileSet(files, files[0].document, skipped)
    merged = FileSet(files, {}, skipped)
    _Merger(merged).merge()
    return merged


def _open_all(paths: Sequence[str], skipped: list[str]) -> list[JobsFile]:
    files, problems, length, of_scripts = dict[str, JobsFile](), list[Problem](), 0, 0
    named = {os.path.realpath(path) for path in paths if path != "-" and os.path.isdir(path)}
    for path in dict.fromkeys(paths):
        for real_path, file in _open_path(path, named, skipped, problems):
            length += 0 if real_path in files else len(file.text)
            of_scripts += 0 if real_path in files else scripts_bytes(file.document)
            if of_scripts > SCRIPTS_BYTES_MAX:
                raise ConfigError([Problem(file.name, TOO_MANY_SCRIPTS)])
            files.setdefault(real_path, file)
            if len(files) > FILES_MAX or length > FILE_BYTES_MAX:
                limit = f"{FILES_MAX:,} job files" if len(files) > FILES_MAX else f"{FILE_BYTES_MAX} bytes of job files"
                raise ConfigError([Problem(path, f"one change must have at most {limit}")])
    if problems:
        raise summarized(problems, lambda problem: problem)
    return list(files.values())


def _open_path(
    path: str, named: Container[str], skipped: list[str], problems: list[Problem]
) -> Iterator[tuple[str, JobsFile]]:
    """Yield a file, or the job files of a directory, each with its path without links."""
    is_directory, is_empty = path != "-" and os.path.isdir(path), True
    skipped_before = len(skipped)
    for each in toml_files(path, skipped.append, named) if is_directory else [path]:
        try:
            if is_directory and os.path.exists(each) and not os.path.isfile(each):  # reading a pipe would never end
                raise ConfigError([Problem(each, "must be a regular file")])
            file = open_jobs_file(each)
        except ConfigError as error:
            problems += error.problems
        else:
            if is_directory and not _is_job_file(file.document):
                skipped.append(f"{each}: has no key of a job file")
                continue
            yield (each if each == "-" else os.path.realpath(each)), file
        is_empty = False
    if is_empty:
        rule = "a directory must have a *.toml with jobs, in it or below it"
        causes = "".join([f"; skipped {message}" for message in skipped[skipped_before:][:EQUAL_SHOWN]])
        problems.append(Problem(path, f"has no job file; {rule}{causes}"))


def _is_job_file(document: Mapping[str, Any]) -> bool:
    """Return False for the file of another program, such as pyproject.toml.

    The owner alone makes a job file. So a mistyped [[job]] is an error, and does not get the file's jobs pruned.
    """
    from peercron.formats.jobspec.schema import DOCUMENT_KEYS

    return any(key in document for key in DOCUMENT_KEYS if key != "version")


class _Merger:
    """Fills the document and the origins of a FileSet from its files."""

    def __init__(self, merged: FileSet) -> None:
        self._merged = merged
        #: (section, name) -> the first entry with this name.
        self._named: dict[tuple[str, str], Origin] = {}
        self._problems: list[Problem] = []
        self._defaults_length = 0

    def merge(self) -> None:
        from peercron.formats.jobspec.parse import VERSION

        files, document = self._merged.files, self._merged.document
        owners = [file.document.get("owner", "") for file in files]
        shared = owners[0] if all(owner == owners[0] for owner in owners) else ""
        document |= {"version": VERSION} | ({"owner": shared} if shared else {}) | {"jobs": []}
        for file in files:
            self._add_file(file, with_owner=not shared)
        if self._problems:
            raise summarized(self._problems, lambda problem: problem)

    def _add_file(self, file: JobsFile, *, with_owner: bool) -> None:
        from peercron.formats.jobspec.parse import completed_jobs

        try:
            jobs = completed_jobs(file.document)
        except ConfigError as error:
            self._problems += map(self._merged.locator(file).located, error.problems)
            return
        self._defaults_length += len(jobs) * len(str(file.document.get("defaults", "")))
        if self._defaults_length > FILE_BYTES_MAX:
            limit = f"counted once for each job, the [defaults] of all files must have at most {FILE_BYTES_MAX} bytes"
            raise ConfigError([Problem(file.name, limit)])
        owner = file.document.get("owner") if with_owner else None
        for section, entries in (file.document | {"jobs": jobs}).items():
            if section not in _HEAD_KEYS:
                self._add_section(file, section, _with_owner(entries, owner) if owner else entries)

    def _add_section(self, file: JobsFile, section: str, entries: object) -> None:
        """Add a list of tables that have a `name`, or a table whose keys are the names."""
        whole = self._merged.document.setdefault(section, {} if isinstance(entries, dict) else [])
        if isinstance(entries, list) and isinstance(whole, list):
            for number, entry in enumerate(entries):
                origin = self._merged.origins[f"{section}[{len(whole)}]"] = Origin(file, f"{section}[{number}]")
                self._claim(section, _name_of(entry), Origin(file, f"{origin.path}.name"))
                whole.append(entry)
        elif isinstance(entries, dict) and isinstance(whole, dict):
            for name, entry in entries.items():
                origin = self._merged.origins[f"{section}.{name}"] = Origin(file, f"{section}.{name}")
                self._claim(section, name, origin)
                whole[name] = entry
        else:
            form = f"tables like [{section}.NAME]" if isinstance(whole, dict) else f"tables like [[{section}]]"
            self._problems.append(self._merged.locator(file).located(Problem(section, f"must be {form} in all files")))

    def _claim(self, section: str, name: str | None, origin: Origin) -> None:
        if name is not None and (first := self._named.setdefault((section, name), origin)) is not origin:
            other = self._merged.locator(first.file).place(first.path)
            problem = Problem(origin.path, f"must be unique; {other} has {name} too")
            self._problems.append(self._merged.locator(origin.file).located(problem))


def _with_owner(entries: object, owner: str) -> object:
    """Return the entries of a section, with this owner on each that has none."""

    def owned(entry: object) -> object:
        return entry | {"owner": owner} if isinstance(entry, dict) and entry.get("owner") is None else entry

    if isinstance(entries, dict):
        return {name: owned(entry) for name, entry in entries.items()}
    return [owned(entry) for entry in entries] if isinstance(entries, list) else entries


def _name_of(entry: object) -> str | None:
    """Return the name of an entry, with its namespace unless that is the default. None: it has no name."""
    if not isinstance(entry, dict) or not isinstance(name := entry.get("name"), str):
        return None
    return f"{entry.get('namespace') or 'default'}/{normalize('NFC', name.strip())}".removeprefix("default/")


def toml_files(directory: str, skip: Callable[[str], None], named: Container[str] = ()) -> list[str]:
    """Return the paths of the *.toml files in a directory and below it, in the same order on every machine.

    Hidden files, hidden folders and installed packages are left out. So are links to folders, which may lead anywhere;
    `skip` gets a message for each, unless its real path is in `named`, which the caller reads anyway.
    Raises ConfigError if a folder cannot be read, because its jobs would be pruned.
    """
    found, folders, entries_left = list[str](), [directory], ENTRIES_MAX
    while folders:
        folder = folders.pop()
        try:
            with os.scandir(folder) as listing:
                entries = sorted(listing, key=lambda entry: entry.name)
        except OSError as error:
            raise ConfigError([Problem(folder, f"cannot be read: {error.strerror}")]) from None
        if (entries_left := entries_left - len(entries)) < 0:
            raise ConfigError([Problem(directory, f"must have at most {ENTRIES_MAX:,} files and folders")])
        for entry in entries:
            path = entry.name if folder == os.curdir else entry.path
            if entry.name.startswith("."):
                continue
            if not os.path.isdir(path):
                found += [path] if entry.name.lower().endswith(".toml") else []
            elif entry.is_symlink():
                if os.path.realpath(path) not in named:
                    skip(f"{path}: is a link to a folder")
            elif not _has_packages(path):
                folders.append(path)
    return sorted(found)


def _has_packages(folder: str) -> bool:
    """Return whether a folder is a virtual environment or a node_modules. Packages may bring examples of job files."""
    return os.path.basename(folder) == "node_modules" or os.path.exists(os.path.join(folder, "pyvenv.cfg"))
