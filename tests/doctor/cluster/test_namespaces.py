"""The doctor says where workers do not keep teams apart."""

import pytest

from peercron.core.commands.namespaces import SetNamespace
from peercron.core.commands.tokens import CreateToken
from peercron.core.commands.workers import OpenWorkerSession
from peercron.core.model.jobs import Job
from peercron.core.model.members import MemberInfo
from peercron.core.model.tokens import Scope
from peercron.doctor.cluster.namespaces import (
    of_hosts_of_job,
    of_shared_groups,
    of_workers_beside_member,
    teams_by_group,
)
from tests.core.builders import cluster, definition, done


@pytest.fixture
def state():
    state = cluster("n1")
    done(state, SetNamespace("shop", workers=("web",)))
    done(state, SetNamespace("bi", workers=("etl",)))
    return state


def test_only_a_group_of_two_teams_is_reported(state):
    assert not list(of_shared_groups(teams_by_group(state)))
    done(state, SetNamespace("bi", workers=("etl", "web")))
    assert [each.where for each in of_shared_groups(teams_by_group(state))] == ["group web"]


@pytest.mark.parametrize(
    ("namespace", "workers", "checks"),
    [
        ("shop", ("web",), []),
        ("default", (), []),
        ("default", ("db",), []),
        ("default", ("web",), ["job_on_other_team"]),
        ("shop", ("web", "etl"), ["job_on_other_team"]),
        ("shop", ("db",), ["job_outside_team"]),
        ("shop", (), ["job_outside_team"]),
    ],
)
def test_a_job_outside_the_workers_of_its_namespace_is_reported(state, namespace, workers, checks):
    job = Job("1", definition(namespace=namespace, workers=workers), 0, 0, 0)
    assert [each.check for each in of_hosts_of_job(state, job, teams_by_group(state))] == checks


@pytest.mark.parametrize(
    ("group", "account", "count"),
    [("web", "7@a", 1), ("web", "0@a", 1), ("web", "8@a", 0), ("web", "7@b", 0), ("web", "", 0), ("db", "7@a", 0)],
)
def test_a_teams_worker_with_the_host_and_user_of_a_member_is_reported(state, group, account, count):
    done(state, CreateToken("ops", b"o" * 32, (Scope.ADMIN,)))
    done(state, CreateToken("hosts", b"w" * 32, (Scope.WORKER,), group=group))
    info = MemberInfo("w1.0a", "w1", "", "", level=state.level, account=account)
    done(state, OpenWorkerSession(info, 1, b"k" * 32, 15_000, b"w" * 32))
    assert len(list(of_workers_beside_member(state, "node n1", "7@a"))) == count
    assert not list(of_workers_beside_member(state, "node n1", ""))
