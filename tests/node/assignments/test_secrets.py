"""Which stored secrets a voter sends to a worker."""

from dataclasses import replace

import pytest

from peercron.core.commands.secrets import SetSecret
from peercron.core.feature_level import LEVEL
from peercron.formats.wire.secret_keys import key_of
from peercron.formats.wire.worker_messages import Spec
from tests.core.apply.administration.test_secrets import TASK
from tests.node.workers.conftest import start  # noqa: F401
from tests.node.workers.scripted_workers import SECRET, hello_of, job_of


@pytest.mark.parametrize("is_private", [True, False])
def test_a_worker_gets_only_the_values_of_its_attempt_and_only_on_a_private_connection(start, is_private):  # noqa: F811
    voters = start(1, insecure=True)
    for name in ("dsn", "other"):
        voters.do(SetSecret("default", name, key_of(SECRET).encrypt("hunter2", namespace="default", name=name)))
    line = voters.dial(hello_of("w", info=replace(hello_of("w").info, level=LEVEL)), is_private=is_private)
    voters.until(lambda: line.got)
    voters.assign(line, replace(job_of(), task=TASK))
    secrets = line.all(Spec)[0].spec.secrets
    assert (secrets.by_name, "TLS" in secrets.problem) == (({"dsn": "hunter2"}, False) if is_private else ({}, True))
    assert "hunter2" not in repr(line.got)
