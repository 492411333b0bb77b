"""The variables that Kubernetes sets for a service cause no error, and change no setting."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from peercron.errors import ConfigError
from peercron.system.config.settings import load
from tests.deploy.service_variables import service_variables

FLAGS = {"peers": "127.0.0.1:7400"}


def variables_of(name: str) -> dict[str, str]:
    ports = [{"name": "http", "port": 8400, "protocol": "TCP"}, {"name": "peers", "port": 7400, "protocol": "TCP"}]
    return service_variables({"metadata": {"name": name}, "spec": {"clusterIP": "127.0.0.9", "ports": ports}})


@pytest.mark.parametrize("name", ["peercron", "peercron-http", "peercron-import", "peercron-leave-on-terminate"])
def test_a_node_ignores_the_variables_of_a_service(name: str) -> None:
    assert load(FLAGS, variables_of(name)) == load(FLAGS, {})


def test_the_command_line_ignores_the_variables_of_a_service() -> None:
    arguments = ["config", "show", "--origin", "--peers", FLAGS["peers"]]
    plain, in_pod = (CliRunner().invoke(cli, arguments, env=env) for env in ({}, variables_of("peercron")))
    assert (in_pod.exit_code, in_pod.output) == (0, plain.output)


def test_a_misspelt_variable_is_still_refused_beside_them() -> None:
    with pytest.raises(ConfigError, match=r"^PEERCRON_IMPRT: unknown variable; .* PEERCRON_IMPORT$"):
        load(FLAGS, variables_of("peercron") | {"PEERCRON_IMPRT": "jobs"})
