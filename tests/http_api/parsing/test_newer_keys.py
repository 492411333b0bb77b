"""A cluster with an older member says which key it cannot take."""

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.members import OpenSession
from peercron.core.model.task_kinds import CommandTask, HttpTask
from peercron.errors import Refused
from peercron.http_api.parsing.newer_keys import refuse_newer_keys
from tests.core.builders import cluster, definition, done, info


@pytest.mark.parametrize(
    ("task", "key"),
    [
        (CommandTask(("true",), shares_data=True), "shared_data"),
        (HttpTask("GET", "http://shop/", shares_token=True), "http.send_token = true"),
    ],
)
def test_the_key_and_the_older_member_are_named(task, key):
    command = ApplyJobs((definition("a"), definition("b", task=task)))
    refuse_newer_keys(cluster("a"), command)
    state = ClusterState()
    done(state, OpenSession(info("a", level=7, version="0.7.0"), 1))
    refuse_newer_keys(state, ApplyJobs((definition("a"),)))
    with pytest.raises(Refused, match=f"job default/b: {key} needs all members .*; a runs 0.7.0"):
        refuse_newer_keys(state, command)
