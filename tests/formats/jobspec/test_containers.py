"""The task `container` in jobs.toml, and what the cluster makes of it."""

from __future__ import annotations

import pytest

from peercron.core.model.task_kinds import CommandTask, Container
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_job


def test_a_text_is_the_image():
    assert read_job({"name": "a", "container": "app:1"}).definition.task == CommandTask(container=Container("app:1"))


@pytest.mark.parametrize(
    ("container", "others", "message"),
    [
        ({"image": "--privileged"}, {}, "container.image: must be the name of an image"),
        ({"image": "app 1"}, {}, "container.image: must be the name of an image"),
        ({"mounts": ["./data:/data"]}, {}, "container.mounts: must be an absolute path or a volume"),
        ({"mounts": ["/data"]}, {}, "container.mounts: must be an absolute path or a volume"),
        ({"mounts": ["/a:/a"] * 65}, {}, "container.mounts: must have at most 64 entries"),
        ({"network": "a b"}, {}, "container.network: must be"),
        ({"user": "-1"}, {}, "container.user: must be"),
        ({"workdir": "work"}, {}, "container.workdir: must be an absolute path"),
        ({"command": ["a\0"]}, {}, "must not contain a NUL character"),
        ({"pull": "sometimes"}, {}, "container.pull: must be"),
        ({}, {"user": "app"}, "use container.user"),
        ({}, {"cwd": "/a"}, "use container.workdir"),
        ({}, {"background": "keep"}, "background: must be wait or kill"),
        ({"command": ["sh", "-c", "upload &"]}, {}, "container: the container ends with its shell"),
        ({"command": ["sh", "-c", "backup &> log && rm a"]}, {"background": "kill"}, "write > FILE 2>&1"),
        ({}, {"shell": "true"}, "give exactly one of"),
    ],
)
def test_a_wrong_container_is_refused_with_its_key(container, others, message):
    with pytest.raises(ConfigError, match=message):
        read_job({"name": "a", "container": {"image": "app"} | container} | others)
