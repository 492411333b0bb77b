"""`apply` stores the default 1.10 as it is written."""

from __future__ import annotations

import pytest

from tests.cli.conftest import Shell


@pytest.mark.parametrize("value", ["1.10", "1e-7", "1_000", "2026-01-02 03:04:05Z"])
def test_a_param_reaches_the_cluster_as_it_is_written(shell: Shell, value: str) -> None:
    shell.ok("apply", "-f", "-", stdin=f'[[jobs]]\nname = "a"\nshell = "true"\nparams = {{v = {value}}}\n')
    assert shell.json("job", "show", "a")["params"] == {"v": value}
