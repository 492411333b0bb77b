"""Only the name of a job may have letters of any language. The refusal of another name says so truly."""

import pytest

from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document

JOB = {"name": "备份", "shell": "true"}


def refusal(document):
    with pytest.raises(ConfigError) as error:
        read_document(document)
    return str(error.value)


@pytest.mark.parametrize(
    "document",
    [
        {"pools": [{"name": "备份", "size": 1}]},
        {"calendars": [{"name": "备份", "days": ["2027-01-01"]}]},
        {"channels": [{"name": "备份", "kind": "mail", "target": "ops@shop.example"}]},
        *(
            {"jobs": [JOB | keys]}
            for keys in (
                {"namespace": "备份"},
                {"pool": "备份"},
                {"lock": "备份"},
                {"queue": "备份"},
                {"nodes": ["备份"]},
                {"workers": ["备份"]},
                {"notify": {"to": ["备份"]}},
                {"on": {"event": "备份"}},
                {"params": {"备份": "1"}},
                {"env": {"备份": "1"}},
                {"env": {"A": {"secret": "备份"}}},
                {"checks": [{"name": "备份", "endpoint": ":80"}]},
            )
        ),
    ],
    ids=str,
)
def test_a_file_is_told_that_the_letters_must_be_ascii(document):
    assert "ASCII letters" in refusal(document)


def test_a_job_is_not_told_so():
    assert "ASCII" not in refusal({"jobs": [JOB | {"name": "备 份"}]})


@pytest.mark.parametrize(
    "command",
    [
        "pool set 备份 1",
        "channel set 备份 mail ops@shop.example",
        "queue put 备份 1",
        "secret set 备份",
        "event emit 备份",
    ],
)
def test_a_command_is_told_that_the_letters_must_be_ascii(shell, command):
    assert "ASCII letters" in shell(*command.split()).stderr
