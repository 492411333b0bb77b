"""The jobs whose last slot fell into a pause of the cluster are listed until they run."""

from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import PauseJob
from peercron.views.problems.problem_list import Past, list_problems
from peercron.views.problems.repairs import RetryRun
from tests.core.builders import NOW, SECOND, cluster, done, fired, put


def listed(state):
    return [(each.subject, each.is_wrong, each.known_repair) for each in list_problems(state, Past(), NOW) if each]


def test_a_job_is_listed_from_the_end_of_the_pause_until_its_next_slot():
    state = cluster("a")
    job = put(state)
    put(state, "own")
    for command in (PauseJob("default/own"), PauseCluster()):
        done(state, command)
    for name in ("job", "own"):
        fired(state, NOW + SECOND, name=name)
    assert listed(state) == []
    done(state, ResumeCluster())
    assert listed(state) == [(job.key, False, RetryRun(job.key, f"{job.uid}/{NOW + SECOND}"))]
    fired(state, NOW + 2 * SECOND)
    assert listed(state) == []
