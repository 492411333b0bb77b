"""Each key of a job is stored alike, or is refused, in each place that can state it.

The cases are the examples of the manual's tables, which have every key. A job in jobs.toml is the yardstick.
"""

from __future__ import annotations

import re
import sys
import tomllib
from itertools import count
from pathlib import Path
from types import ModuleType

import click
import pytest

from peercron.cli.jobs.add import add
from peercron.errors import ConfigError
from peercron.formats.jobspec.jobs_toml import parse_jobs
from peercron.formats.jobspec.parse import JobSpec, read_document
from peercron.formats.jobspec.schema import JOB_KEYS, TASK_KEYS, TRIGGER_KEYS
from peercron.jobs.class_keys import job_keys
from tests.cli.conftest import Shell
from tests.cli.conftest import host_in_utc as host_in_utc
from tests.cli.conftest import shell as shell
from tests.style.job_keys_page import PAGE

TARGET = "shop:nightly"
CLASS, SHELL = f'class = "{TARGET}"', 'shell = "true"'
REFUSED = "refused"


def _examples() -> dict[str, list[str]]:
    """Return the path of each key -> the lines of its example. The first line has the key."""
    page = (Path(__file__).parents[2] / PAGE).read_text(encoding="utf-8").partition("\n## Name and owner")[2]
    rows = [line.split(" | ") for line in page.splitlines() if line.startswith("| `")]
    found = {row[0].strip("|` "): re.findall("`([^`]+)`", row[3]) for row in rows if len(row) == 5}
    return {path: lines for path, lines in found.items() if path != "script_file"}  # it is read as a `script`


EXAMPLES = _examples()


def key_of(text: str) -> str:
    return re.split(r"[. ]", text)[0]


def job_lines(path: str, task: str) -> list[str]:
    """Return the example of a key as a whole job. If the task is only there to go with the key, it is replaced."""
    first, *beside = EXAMPLES[path]
    lines = [first, *(each for each in beside if task == SHELL or key_of(each) not in ("shell", "class"))]
    keys = set(map(key_of, lines))
    lines += ['every = "1h"'] * keys.isdisjoint((*TRIGGER_KEYS, "after", "queue", "application"))
    return lines + [task] * keys.isdisjoint(TASK_KEYS) + ['name = "nightly"'] * ("name" not in keys)


def stored(lines: list[str], defaults: str = "") -> JobSpec | str:
    try:
        (spec,) = read_document(parse_jobs("\n".join(["[defaults]", defaults, "[[jobs]]", *lines]))).specs
    except ConfigError:
        return REFUSED
    return spec


def test_the_examples_have_every_key_and_each_is_stored_from_a_file():
    assert {key_of(path) for path in EXAMPLES} == set(JOB_KEYS) - {"script_file"}
    for path in EXAMPLES:
        first, *others = job_lines(path, SHELL)
        assert stored([first, *others]) not in (REFUSED, stored(others)), path


def difference(found: JobSpec | str, expected: JobSpec | str) -> str:
    return (
        "" if found == expected else "refused" if found == REFUSED else "accepted" if expected == REFUSED else "differs"
    )


def test_a_key_in_defaults_is_stored_alike_or_refused():
    wrong = {}
    for path in EXAMPLES:
        first, *others = lines = job_lines(path, SHELL)
        expected = stored(lines) if JOB_KEYS[key_of(path)].in_defaults else REFUSED
        wrong[path] = difference(stored(others, first), expected)
    assert not any(wrong.values()), [each for each in wrong.items() if each[1]]


#: The keys of which `job add` has an option with another name or form.
OPTIONS = {
    "timezone": "--tz",
    "nodes": "--node",
    "tags": "--tag",
    "params": "--param",
    "retry.max": "--retry",
    "misfire.policy": "--misfire",
    "exit_codes.success": "--success-codes",
    "exit_codes.retry": "--retry-codes",
    "exit_codes.no_retry": "--no-retry-codes",
    "notify.to": "--notify",
}
FLAGS = {flag: param for param in add.params if isinstance(param, click.Option) for flag in param.opts}


def as_options(path: str, value, script: Path) -> list[str]:
    flag = OPTIONS.get(path, f"--{re.sub('[._]', '-', path)}")
    if path == "script":
        script.write_text(value)
        return [flag, str(script)]
    if path in ("env", "params"):
        return [f"{flag}={name}={each}" for name, each in value.items()]
    if isinstance(value, dict):
        return [word for key, each in value.items() for word in as_options(f"{path}.{key}", each, script)]
    if isinstance(value, list):
        is_repeated = flag in FLAGS and FLAGS[flag].multiple
        return [f"{flag}={each}" for each in (value if is_repeated else [",".join(map(str, value))])]
    return [flag] if value is True else [f"{flag}={value}"]


def test_an_option_of_job_add_is_stored_alike_and_any_other_key_is_refused(shell: Shell, tmp_path):
    shell.ok("pool", "set", "db", "1")
    shell.ok("channel", "set", "ops", "mail", "ops@example.org")
    for name in ("ingest", "clean"):
        shell.ok("job", "add", name, "--every", "1h", "--shell", "true")
    used = set()
    for path in EXAMPLES:
        text = "\n".join(job_lines(path, SHELL)).replace("2026-12-24", "2030-12-24")
        text = text.replace('{file = "/run/secrets/dsn"}', '{secret = "dsn"}').replace('"www-data"', '"root"')
        table = tomllib.loads(text)
        name = f"{table.pop('namespace', 'default')}/{table.pop('name')}"
        command = ["--", *table.pop("command")] if "command" in table else []
        words = ["--secret=DSN=dsn"] if table.get("env", {}).pop("DSN", None) else []
        words += [word for key, value in table.items() for word in as_options(key, value, tmp_path / "dump.sh")]
        result = shell("job", "add", name, *words, *command)
        flags = {word.partition("=")[0] for word in words if word.startswith("--")}
        if not flags <= FLAGS.keys():
            assert (result.exit_code, name in shell.node.state.job_uids) == (2, False), path
            continue
        assert result.exit_code == 0, (path, result.output)
        job = shell.node.state.jobs[shell.node.state.job_uids[name]]
        spec = stored([text, *['script_name = "dump.sh"'] * ("script" in table)])
        assert (job.definition, job.paused) == (spec.definition, bool(spec.paused)), path
        shell.ok("job", "rm", name, "--yes")
        used |= flags
    assert {flag for flag, param in FLAGS.items() if param.expose_value} - used == {"--replace"}


#: A job in the process of an application cannot have these.
OF_A_PROCESS = {"env", "env_file", "cwd", "memory_max", "processes_max", "kill_grace"}

_MODULES = count()


def from_python(place: str, keys: dict, monkeypatch) -> JobSpec | str:
    module = ModuleType(f"keys_in_each_place_{next(_MODULES)}")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    module.KEYS = keys
    if place == "decorator":
        code = "import peercron\n@peercron.job(**KEYS)\ndef nightly(ctx): ..."
    else:
        code = "import peercron\nclass nightly(peercron.Job):\n    vars().update(KEYS)\n    def run(self, ctx): ..."
    try:
        exec(code, vars(module))
        table = job_keys(module.nightly) | {"class": TARGET}
        (spec,) = read_document({"jobs": [table]}).specs
    except ConfigError:
        return REFUSED
    return spec


@pytest.mark.parametrize("in_process", [False, True])
@pytest.mark.parametrize("place", ["decorator", "class"])
def test_a_key_in_python_is_stored_alike_or_refused(place, in_process, monkeypatch):
    wrong = {}
    for path in EXAMPLES:
        lines, key = job_lines(path, CLASS), key_of(path)
        keys = tomllib.loads("\n".join(each for each in lines if each != CLASS))
        expected = stored(lines + ['timeout = "1m"'] * (in_process and key != "timeout"))
        if JOB_KEYS[key].python is None or (in_process and key in OF_A_PROCESS):
            expected = REFUSED
        wrong[path] = difference(from_python(place, keys | {"in_process": in_process}, monkeypatch), expected)
    assert not any(wrong.values()), [each for each in wrong.items() if each[1]]


@pytest.mark.parametrize("place", ["decorator", "class"])
def test_tz_is_the_time_zone_in_both_places(place, monkeypatch):
    found = from_python(place, {"schedule": "0 3 * * *", "tz": "Europe/Berlin"}, monkeypatch)
    assert found == stored(['name = "nightly"', CLASS, 'schedule = "0 3 * * *"', 'timezone = "Europe/Berlin"'])
