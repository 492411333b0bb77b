"""`job check` and `plan` give the same notes on what a definition alone shows."""

from __future__ import annotations

import tomllib

import pytest

from peercron.formats.jobspec.commands import notes_without_cluster
from peercron.formats.jobspec.parse import read_document
from peercron.previews.job_preview import notes
from tests.core.builders import NOW, cluster

TRUE = 'shell = "true"\n'


@pytest.mark.parametrize(
    ("keys", "note"),
    [
        (TRUE + 'schedule = "0 9-5 * * *"', "schedule: 9-5 runs through the night"),
        (TRUE + 'queue = "q"\nlock = "l"\nlock_per = "p"\nparams = {p = "1"}', "lock_per: an item sets no param"),
        (TRUE + 'lock = "l"\nlock_per = "p"\nparams = {p = "1"}\noverlap = "forbid"', "lock_per: with overlap"),
        (TRUE + 'mode = "parallel"\nmax_failures = 1', "timeout: without one"),
        (TRUE + 'lock = "l"\nlock_per = "p"\nparams = {p = "1"}', "lock_per: without overlap"),
        (TRUE + 'after = ["b"]\nflow = {overlap = "forbid"}', "flow: this key applies only"),
        (TRUE + "notify = {after = 2}", "notify: without `to`"),
        (TRUE + "exit_codes = {retry = [3]}", "exit_codes: the job has no `retry`"),
        (TRUE + 'mailto = "ops at example.org"', "mailto: "),
        (TRUE + 'env = {A = "$TOKEN", B = "plain"}', "env.A: "),
        ('command = ["ls -l"]', "command: 'ls -l' is read as the name of one program"),
        ('shell = "#!/bin/bash\\ntrue"', "shell: /bin/sh runs this text"),
        ('shell = "docker run -d dump"', "shell: "),
        ('http = {url = "http://localhost/", headers = {A = "Bearer $TOKEN"}}', "http.headers.A: "),
        ('script = "#!/bin/sh\\ncd $(dirname $0)"', "script: "),
        ("shell = 'date \"+\\%F\"'", "shell: `date` gets the backslash"),
        ('http = {url = "http://localhost/$TOKEN/a"}', "http.url: $TOKEN is sent as it stands"),
        ('http = {url = "http://localhost/", method = "POST", body = "$TOKEN"}', "http: $TOKEN in the body"),
    ],
)
def test_a_note_without_a_cluster_is_one_of_a_plan(keys: str, note: str) -> None:
    document = read_document(tomllib.loads(f'[[jobs]]\nname = "nightdump"\n{keys}'))
    (found,) = [text for _, text in notes_without_cluster(document) if text.startswith(note)]
    assert list(notes(cluster("a"), document.definitions[0], NOW, new=True)).count(found) == 1
