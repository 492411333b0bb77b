"""A cluster with an older member says which key it cannot take."""

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.members import OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.model.rates import Rate
from peercron.core.model.resources import DeclaredPool
from peercron.daemon.http.newer_keys import refuse_newer_keys
from peercron.errors import Refused
from tests.core.builders import cluster, definition, done, info


@pytest.mark.parametrize(
    ("command", "key"),
    [
        (SetPool("api", 1, rate=Rate(1, 1)), "pool api: rate"),
        (ApplyJobs((), resources=(DeclaredPool("api", 1, rate=Rate(1, 1)),)), "pool api: rate"),
        (ApplyJobs((definition("a"), definition("b", pool="api", priority=1))), "job default/b: priority"),
    ],
)
def test_the_key_and_the_older_member_are_named(command, key):
    refuse_newer_keys(cluster("a"), command)
    state = ClusterState()
    done(state, OpenSession(info("a", level=5, version="0.5.0"), 1))
    refuse_newer_keys(state, SetPool("api", 1))
    with pytest.raises(Refused, match=f"{key} needs all members .*; a runs 0.5.0"):
        refuse_newer_keys(state, command)
