"""A job file becomes one command, and a large command is split into parts."""

import pytest

from peercron.errors import ConfigError
from peercron.formats.jobspec.commands import JOBS_PER_PART, PART_BYTES_MAX, apply_command, parts_of, seed_command
from peercron.formats.jobspec.parse import read_document


def document(*jobs):
    named = [{"name": f"j{n}", "shell": "true"} | job for n, job in enumerate(jobs)]
    return read_document({"owner": "ops", "jobs": named})


@pytest.mark.parametrize(("prune", "owner"), [(True, "ops"), (False, None)])
def test_a_file_prunes_only_on_request_and_pauses_only_jobs_that_say_so(prune, owner):
    command = apply_command(document({"paused": True}, {}, {"paused": False}), prune)
    assert [job.name for job in command.definitions] == ["j0", "j1", "j2"]
    assert (command.prune_owner, command.only_if_empty) == (owner, False)
    assert command.paused == (("default/j0", True), ("default/j2", False))


def test_a_seed_is_only_for_an_empty_cluster(tmp_path):
    path = tmp_path / "jobs.toml"
    path.write_text('[[jobs]]\nname = "a"\nshell = "true"\npaused = true\n')
    command = seed_command(path)
    assert [job.key for job in command.definitions] == ["default/a"]
    assert (command.only_if_empty, command.prune_owner, command.paused) == (True, None, (("default/a", True),))


def test_a_mistake_in_a_seed_is_reported_with_its_line(tmp_path):
    path = tmp_path / "jobs.toml"
    path.write_text('[[jobs]]\nname = "a"\nshell = "true"\ntimeout = "soon"\n')
    with pytest.raises(ConfigError, match=r"jobs\.toml:4: job a: timeout: "):
        seed_command(path)


def test_many_jobs_are_split_in_order_and_a_pause_stays_with_its_job():
    command = apply_command(document(*[{}] * JOBS_PER_PART, {"paused": True}), prune=False)
    first, second = parts_of(command)
    assert (first.number, len(first.definitions), first.paused) == (0, JOBS_PER_PART, ())
    assert (second.number, second.paused) == (1, ((f"default/j{JOBS_PER_PART}", True),))
    assert first.definitions + second.definitions == command.definitions


def test_large_jobs_are_split_by_their_bytes():
    script = "ä" * 2_000
    command = apply_command(document(*[{"shell": script}] * 150), prune=False)
    first, second = parts_of(command)
    assert PART_BYTES_MAX / 2 < len(first.definitions) * len(script.encode()) <= PART_BYTES_MAX
    assert first.definitions + second.definitions == command.definitions


def test_a_file_without_jobs_has_one_empty_part():
    assert [(part.number, part.definitions) for part in parts_of(apply_command(document(), prune=True))] == [(0, ())]
