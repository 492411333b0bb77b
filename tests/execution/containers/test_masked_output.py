"""A real container gets its secrets, and they are in no output and in no file of the node."""

from dataclasses import replace

import pytest

from peercron.core.model.task_kinds import EnvEntry, Reference, SecretSource
from peercron.core.reconciler.attempt_specs import SecretValues
from tests.execution.containers.conftest import task


@pytest.mark.root
async def test_the_output_of_a_container_is_masked(podman, start_node, tmp_path, tmp_path_factory):
    folder = tmp_path_factory.mktemp("secrets")
    (folder / "key").write_text("Zq7xKv9w\nJm3pRt5y\n")
    (folder / ".env").write_text("DSN=Hn8cWd2f\n")
    node = await start_node(podman.variables)
    env = (EnvEntry("KEY", SecretSource.FILE, str(folder / "key")), EnvEntry("PW", SecretSource.SECRET, "pw"))
    script = 'echo "$KEY"; echo $KEY $DSN ${#KEY} $PW; echo "$DSN" | busybox base64'
    container = replace(task(script, env=env), env_file=Reference(SecretSource.FILE, str(folder / ".env")))
    result = await node.run(container, secrets=SecretValues({"pw": "Lb6gYs4u"}))
    assert result.output_tail == "***\n*** *** 17 ***\n***\n"
    stored = b"".join(path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
    assert not any(word in stored for word in (b"Zq7xKv9w", b"Jm3pRt5y", b"Hn8cWd2f", b"Lb6gYs4u"))
