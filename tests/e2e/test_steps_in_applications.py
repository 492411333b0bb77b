"""A flow in an application: its log and Sentry hear of each step that fails, and no step overlooks a dropped result."""

import json
import re
import sys

import pytest

from tests.e2e.applications import PATIENCE_S, ROOT, App, free_addresses

pytestmark = pytest.mark.timeout(2 * PATIENCE_S)


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_the_log_hears_once_of_each_step_that_fails(tmp_path, place):
    with App(tmp_path / "peercron-data", PYTHONPATH=str(ROOT), PEERCRON_PEERS=free_addresses(1)[0]) as app:
        assert app.start(sys.executable, "-m", "tests.e2e.flow_app", place, cwd=tmp_path).wait(PATIENCE_S) == 0
        billed, heard, tracked = json.loads(re.search("^result (.*)", app.log, re.MULTILINE)[1])
    assert [re.sub(r"run \S+, ", "", line).split(": ")[:2] for line in heard] == [
        ["job ship failed (attempt 0)", "for_each"],
        ["job ship failed (attempt 1)", "part '20000' failed"],
        ["job ship failed (attempt 1)", "ArgumentError"],
    ]
    assert tracked == [f"peercron.job.default/{name}" for name in ("ship", "ship", "ship")]
    assert billed == [3, "9.50"]


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_a_step_does_not_run_with_the_default_of_a_renamed_parameter(tmp_path, place):
    def deploy(release, *actions):
        process = app.start(
            sys.executable, "-m", "tests.e2e.renaming_app", place, *actions, cwd=tmp_path, RELEASE=release
        )
        assert process.wait(PATIENCE_S) == 0
        return json.loads((tmp_path / "ends").read_bytes())

    with App(tmp_path / "peercron-data", PYTHONPATH=str(ROOT), PEERCRON_PEERS=free_addresses(1)[0]) as app:
        ((flow_id, state, _, _),) = deploy("old", "begin")
        assert state == "skipped"
        repaired, later = deploy("renamed", flow_id, "begin")
        assert repaired[1:3] == ["failed", None]
        assert "the flow has the param customer, and does not fit clean(client=None)" in repaired[3]
        assert later[1:3] == ["succeeded", {"cleaned": None}], "in this flow, only split takes the param"
        assert deploy("both", flow_id)[0][1:3] == ["succeeded", {"cleaned": "7"}]
