"""taplo, the language server of editors for TOML, judges the manual's job files and wrong ones by the schema."""

from __future__ import annotations

import json
import shutil
import subprocess
import tomllib

import pytest
from jsonschema import Draft7Validator

from peercron.formats.api.job_file_schema import job_file_schema
from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.formats.jobspec.schema import DOCUMENT_KEYS, TASK_KEYS
from tests.style.docs_pages import PAGES, code_blocks
from tests.style.test_docs import _CODE_SPAN, KEY_ROWS

JOB = '[[jobs]]\nname = "a"\nshell = "true"\n'
needs_taplo = pytest.mark.skipif(not shutil.which("taplo"), reason="needs taplo")


def examples_of_the_manual():
    for page in PAGES:
        for block in code_blocks(page, "toml"):
            if tomllib.loads(block.text).keys() & (set(DOCUMENT_KEYS) - {"owner"}):
                yield block.text
    for _, _, example in KEY_ROWS:
        given = tomllib.loads(text := "\n".join(_CODE_SPAN.findall(example)))
        task = {} if given.keys() & set(TASK_KEYS) else {"shell": "true"}
        is_document = given.keys() & set(DOCUMENT_KEYS) - {"owner"}
        yield text if is_document else to_toml({"jobs": [{"name": "example"} | task | given]})


def lint(folder, texts):
    (folder / "jobs.schema.json").write_text(json.dumps(job_file_schema()))
    for number, text in enumerate(texts):
        (folder / f"{number}.toml").write_text(f"#:schema ./jobs.schema.json\n{text}")
    command = ["taplo", "lint", "--colors", "never", "--no-auto-config", *(path.name for path in folder.glob("*.toml"))]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120, check=False)


def test_the_schema_is_valid_and_has_help_for_each_key():
    def without_help(schema, path):
        if isinstance(schema, dict) and "description" not in schema and path[-2:-1] == ("properties",):
            yield path
        parts = schema.items() if isinstance(schema, dict) else enumerate(schema) if isinstance(schema, list) else ()
        for name, part in parts:
            yield from without_help(part, (*path, name))

    schema = job_file_schema()
    Draft7Validator.check_schema(schema)
    assert tuple(schema["properties"]) == DOCUMENT_KEYS
    assert list(without_help(schema, ())) == []


@pytest.mark.lint
@needs_taplo
def test_taplo_accepts_each_example_of_the_manual_and_the_short_forms(tmp_path):
    short = 'at = 2030-01-01T00:00:00\ntimeout = 900\nretry = 3\nnodes = "a, b"\nnotify = "ops"\nmisfire = "all"\n'
    texts = [*examples_of_the_manual(), JOB + short, '[jobs."täglich"]\nhttp = "http://a/"\nschedule = ["@daily"]']
    done = lint(tmp_path, [*texts, JOB.replace('"a"', '"日次"')])
    assert (done.returncode, "error" in done.stderr.lower()) == (0, False), done.stderr
    assert len(texts) > 150


@pytest.mark.lint
@needs_taplo
@pytest.mark.parametrize(
    ("text", "named"),
    [
        (JOB + 'timout = "1m"', "timout"),
        (JOB + "retry = {max = 3, backof = 1}", "backof"),
        (JOB + 'overlap = "never"', "never"),
        ('[jobs.a]\nshel = "true"', "shel"),
        ('[defaults]\nshell = "true"', "shell"),
        ('[[pools]]\nname = "db"', "size"),
        ('[[job]]\nname = "a"', "job"),
    ],
)
def test_taplo_refuses_a_wrong_key_or_value(tmp_path, text, named):
    done = lint(tmp_path, [text])
    assert done.returncode != 0
    assert named in done.stderr
