"""The keys `script` and `script_file`: how they are read, and how a script is shown."""

from __future__ import annotations

import io
import os
import random
import tomllib

import pytest

from peercron.errors import ConfigError
from peercron.formats.jobspec.commands import seed_command
from peercron.formats.jobspec.differences import difference
from peercron.formats.jobspec.file_sets import open_file_set
from peercron.formats.jobspec.jobs_toml import open_jobs_file, to_toml
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.render import render_job
from peercron.formats.jobspec.scripts import read_script

SCRIPT = "#!/bin/bash\necho Grüße\n"
JOB = '[[jobs]]\nname = "a"\nscript_file = "bin/a.sh"\n'


def definition(script, **keys):
    return read_job({"name": "a", "script": script, **keys}).definition


def job_file(folder, script, text=JOB):
    (folder / "bin").mkdir()
    (folder / "bin/a.sh").write_bytes(script)
    (folder / "jobs.toml").write_text(text)
    return folder / "jobs.toml"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize(
    "saved", [SCRIPT, SCRIPT[:-1], *(SCRIPT.replace("\n", end) for end in ("\r\n", "\r\r\n", "\r"))]
)
def test_a_script_is_the_same_however_it_was_saved(tmp_path, encoding, saved):
    assert seed_command(job_file(tmp_path, saved.encode(encoding))).definitions == (
        definition(SCRIPT, script_name="a.sh"),
    )
    assert definition(f"\ufeff{saved}") == definition(SCRIPT)


@pytest.mark.parametrize(
    "text",
    [
        '[jobs.a]\nscript_file = "bin/a.sh"',
        JOB.replace("[[jobs]]", "[jobs]"),
        '[{"name": "a", "script_file": "bin/a.sh"}]',
    ],
)
def test_each_form_of_a_job_file_can_name_a_script(tmp_path, text):
    assert seed_command(job_file(tmp_path, SCRIPT.encode(), text)).definitions == (
        definition(SCRIPT, script_name="a.sh"),
    )


@pytest.mark.parametrize(
    ("script", "text", "message"),
    [
        (SCRIPT.encode("latin-1"), JOB, "bin/a.sh: line 2: byte 0xfc is not UTF-8"),
        (b"\x7fELF\x02\xff\0", JOB, "run a compiled program with `command`"),
        (b" \n", JOB, "must not be empty"),
        (b"\n#!/bin/bash\n", JOB, "must begin with its #! line"),
        (b"x" * 65_536, JOB, "must have at most 65536 bytes; got 65537"),
        (b"x" * 600_000, JOB, "must have at most 65536 bytes"),
        (b"date", JOB.replace("a.sh", "b.sh"), "bin/b.sh: cannot be read: No such file"),
        (b"date", JOB.replace("/a.sh", ""), "must be a regular file"),
        (b"date", JOB.replace("bin/a.sh", ""), "must be the path of a file"),
        (b"date", JOB + 'script = "date"', "give only one of script and script_file"),
        (b"#!/usr/bin/env\ndate\n", JOB, "must name an interpreter after env"),
    ],
    ids=range(11),
)
def test_a_bad_script_file_is_refused_with_its_line_and_the_cause(tmp_path, script, text, message):
    with pytest.raises(ConfigError) as raised:
        open_jobs_file(str(job_file(tmp_path, script, text)))
    assert "jobs.toml:3: job a: script_file: " in str(raised.value)
    assert message in str(raised.value)


def test_a_pipe_is_refused_before_it_blocks(tmp_path):
    path = job_file(tmp_path, b"", JOB.replace("a.sh", "pipe"))
    os.mkfifo(tmp_path / "bin/pipe")
    with pytest.raises(ConfigError, match="must be a regular file"):
        open_jobs_file(str(path))


def test_a_script_can_come_from_standard_input(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"date\r\n")))
    assert read_script("-") == "date\n"


def test_a_request_cannot_make_a_node_read_a_file(tmp_path):
    (tmp_path / "a.sh").write_text(SCRIPT)
    with pytest.raises(ConfigError, match="script_file: a node reads no file"):
        read_document({"jobs": [{"name": "a", "script_file": str(tmp_path / "a.sh")}]})


def test_a_script_takes_the_keys_of_a_command_also_from_the_defaults():
    defaults = {"user": "www", "cwd": "/srv", "env": {"A": "1"}, "exit_codes": {"success": [3]}}
    (found,) = read_document({"defaults": defaults, "jobs": [{"name": "a", "script": SCRIPT}]}).definitions
    assert render_job(found) == {"name": "a", "script": SCRIPT} | defaults
    with pytest.raises(ConfigError, match="65536"):
        definition("x" * 40_000, env={"A": "x" * 40_000})
    with pytest.raises(ConfigError, match="script: must not be empty"):
        definition("")


def test_the_lines_of_a_script_are_not_taken_for_keys(tmp_path):
    text = "[[jobs]]\nname = 'a'\nscript = '''\ntimeout = 5\n[[ jobs ]]\n'''\ntimeout = 'soon'\n"
    with pytest.raises(ConfigError, match=r"jobs\.toml:7: job a: timeout"):
        seed_command(job_file(tmp_path, b"", text))


def test_an_export_has_the_lines_of_a_script_and_gives_it_back():
    assert to_toml({"jobs": [{"script": 'echo "a\\n"\n'}]}).endswith("script = '''\necho \"a\\n\"\n'''\n")
    chance = random.Random(1)
    for _ in range(2_000):
        pieces = chance.choices(["'", "''", '"', '""', "\\", "\n", "\r", "\t", "\x1b", "\u2028", "ä", " "], k=9)
        job = render_job(definition("".join(["x", *pieces])))
        assert read_document(tomllib.loads(to_toml({"jobs": [job]}))).definitions[0].task.script == job["script"]


def test_a_revision_shows_the_changed_lines():
    script = "".join(f"echo {n}\n" for n in range(100))
    changed = difference(definition(script), definition(script.replace("echo 50\n", "date\n")))
    assert changed.summary == "Script changed"
    assert changed.lines == [
        *("  script = '''", "  echo 48", "  echo 49", "- echo 50", "+ date", "  echo 51", "  echo 52", "  '''")
    ]
    assert difference(None, definition("date")).lines == ['+ name = "a"', "+ script = '''", "+ date", "+ '''"]


def write_jobs_with_one_script(folder, *, files, jobs):
    (folder / "a.sh").write_text("date\n" * 12_000)
    for file in range(files):
        (folder / f"{file}.toml").write_text(
            "".join(f'[jobs.j{file}-{n}]\nscript_file = "a.sh"\n' for n in range(jobs))
        )


@pytest.mark.parametrize("files", [1, 100])
def test_a_shared_script_counts_for_each_job_before_the_change_is_built(tmp_path, files):
    write_jobs_with_one_script(tmp_path, files=files, jobs=10_000 // files)
    with pytest.raises(ConfigError, match="the scripts of one change must have at most 32 MiB") as raised:
        open_file_set([str(tmp_path)])
    assert len(raised.value.problems) == 1


def test_the_scripts_of_a_file_that_is_named_twice_count_once(tmp_path):
    write_jobs_with_one_script(tmp_path, files=1, jobs=550)
    assert len(open_file_set([str(tmp_path), str(tmp_path / "0.toml")]).document["jobs"]) == 550


def test_a_given_name_counts_and_goes_with_the_script(tmp_path):
    (found,) = seed_command(job_file(tmp_path, b"date", JOB + 'script_name = "b"')).definitions
    assert found.task.script_name == "b"
    assert not read_job({"name": "a", "shell": "date", "script_name": "b"}).definition.task.script_name
    with pytest.raises(ConfigError, match="script_name: must be the name of a file"):
        definition(SCRIPT, script_name="../b")
