"""The import of an application declares the default limit of its parts, and leaves the definition as it is."""

from dataclasses import replace

from peercron.node.python_jobs.jobs_from_modules import import_command
from peercron.node.python_jobs.module_documents import read_module, without_refused
from tests.core.builders import cluster, done, job

EACH = {"after": ["split"], "for_each": {"step": "split", "result": "parts", "param": "part"}}


def command_for(state, **keys):
    tables = [{"name": "split", "class": "shop:split"}, {"name": "ship", "class": "shop:ship"} | EACH | keys]
    jobs = read_module({"version": 1, "owner": "import:shop", "jobs": tables, "limits_parts": True}, {})
    return import_command(state, jobs.document, defaults_per_node=jobs.defaults_per_node)


def test_an_upgrade_limits_the_parts_without_a_new_revision():
    state = cluster("n1")
    done(state, replace(command_for(state), defaults_per_node=()))  # as release 0.6.0 has imported it
    before = job(state, "ship")
    assert before.default_per_node == 0
    assert done(state, command_for(state)).value == 0
    after = job(state, "ship")
    assert (after.definition, after.revision, after.revision_number) == (before.definition, before.revision, 1)
    assert (after.default_per_node, command_for(state)) == (2, None)


def test_a_per_node_of_0_ends_the_limit():
    state = cluster("n1")
    done(state, command_for(state))
    done(state, without_refused(state, command_for(state, concurrency={"per_node": 0}), {}))
    assert job(state, "ship").default_per_node == 0
