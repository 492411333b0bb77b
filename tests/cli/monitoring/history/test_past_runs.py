from __future__ import annotations

from tests.cli.conftest import Shell
from tests.core.builders import done
from tests.core.two_teams import two_teams
from tests.core.worker_builders import opening
from tests.http_api.conftest import NOW_MS
from tests.node.history.rows import row


def end_run(shell: Shell, name: str, exit_code: int = 0) -> str:
    """Run an existing job to its end, and return the id of the run."""
    run_id = shell.ok("job", "run", name, "-o", "name").strip()
    shell.node_does(shell.node.start_attempt(run_id))
    shell.node_does(shell.node.finish_attempt(run_id, "the end\n", exit_code))
    return run_id


def test_the_list_since_an_instant_includes_slots_that_did_not_run(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true", "--overlap", "forbid")
    good, bad = end_run(shell, "a"), end_run(shell, "a", 3)
    skipped = shell.json("job", "run", "a")["id"], shell.json("job", "run", "a")["id"]
    listed = shell.ok("run", "list", "--since", "2020-01-01")
    assert all(run_id in listed for run_id in (good, bad, *skipped))
    assert "exit code 3: the end" in listed
    assert shell.ok("run", "list", "--since", "2020-01-01", "--state", "failed,missed", "-o", "name").split() == [bad]
    assert shell.ok("run", "list", "--state", "skipped", "-o", "name").split() == [skipped[1]]
    assert shell("run", "list", "--since", "soon").exit_code == 2


def test_an_error_line_that_is_the_reason_stands_once(shell: Shell) -> None:
    shell.ok("run", "list", "--since", "1h")  # opens the history
    error = "RuntimeError: no answer"
    shell.node.history.file.add([row(NOW_MS - 90_000, outcome="failed", reason=error, last_line=error)])
    assert shell.ok("run", "list", "--since", "1h").count(error) == 1


def test_a_run_that_may_be_of_other_workers_is_marked(shell: Shell) -> None:
    state = two_teams(shell.node.state)
    done(state, opening("w39", group="shop-web"))
    state.tokens = {}
    shell.ok("run", "list", "--since", "1h")  # opens the history
    shell.node.history.file.add([row(NOW_MS - 90_000, nodes="w00,+39,@shop-web")])
    listed = shell("run", "list", "--since", "1h", "--node", "w39")
    assert "40 nodes (?)" in listed.stdout
    assert "not known whether w39 took part in 1 of these runs" in listed.stderr


def test_every_list_of_runs_has_durations(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    end_run(shell, "a")
    for command in (("run", "list"), ("run", "list", "--since", "2020-01-01"), ("job", "runs", "a")):
        titles, row = shell.ok(*command).splitlines()
        assert row[titles.index("TOOK") :].startswith("0ms"), command


def test_an_incomplete_list_of_runs_names_the_missing_period(shell: Shell) -> None:
    shell.ok("run", "list", "--since", "1h")
    shell.node.history.file.add_gap(NOW_MS - 60_000, NOW_MS)
    result = shell("run", "list", "--since", "2026-01-01")
    assert result.stderr.startswith("incomplete: from 2027-01-15 07:59:00 UTC to 2027-01-15 08:00:00 UTC: ")


def test_live_runs_count_towards_the_number_of_listed_runs(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true", "--overlap", "allow")
    ids = [shell.ok("job", "run", "a", "-o", "name").strip() for _ in range(4)]
    for run_id in ids[:2]:
        shell.node_does(shell.node.finish_attempt(run_id))
    for count in (1, 3):
        listed = shell.ok("run", "list", "--since", "2020-01-01", "-n", str(count), "-o", "name").split()
        assert listed == ids[: -count - 1 : -1]
