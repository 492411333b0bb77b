"""`peercron crontab` checks crontabs, and converts them to jobs.

The files `crontabs/*.report` have the expected output of `peercron crontab check` at the start of 2026.
"""

from __future__ import annotations

import json
import tomllib
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from peercron.alerts import mail
from peercron.cli.jobs.crontab import Options, convert
from peercron.cli.jobs.crontab.entries import Entry
from peercron.cli.root import cli
from peercron.cli.service import installed_node
from peercron.clock import SystemClock
from peercron.formats.jobspec.parse import read_document, read_job
from tests.cli.conftest import Shell

CRONTABS = sorted((Path(__file__).parent / "crontabs").glob("*.crontab"))


def call(*args: str, stdin: bytes | None = None) -> Result:
    return CliRunner().invoke(cli, ["crontab", *args], input=stdin)


def flags(path: Path) -> tuple[str, ...]:
    return ("--tz", "Europe/Berlin", "--host", "web1", str(path))


@pytest.fixture(autouse=True)
def new_year_2026(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SystemClock, "wall_ms", lambda _: 1_767_225_600_000)


@pytest.fixture(autouse=True)
def has_sendmail(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mail, "sendmail_program", lambda: "/usr/sbin/sendmail")


def test_there_are_twenty_crontabs() -> None:
    assert len(CRONTABS) == 20


@pytest.mark.parametrize("path", CRONTABS, ids=lambda path: path.stem)
def test_each_line_is_reported(path: Path) -> None:
    result = call("check", *flags(path))
    assert result.stdout == path.with_suffix(".report").read_text()
    assert result.exit_code == (1 if "cannot" in result.stdout.replace("0 lines cannot", "") else 0)


@pytest.mark.parametrize("path", CRONTABS, ids=lambda path: path.stem)
def test_the_import_prints_a_valid_jobs_file(path: Path) -> None:
    result = call("import", "--skip", *flags(path))
    assert result.exit_code == 0
    document = tomllib.loads(result.stdout)
    assert len(read_document(document).specs) == len(document.get("jobs", []))


def test_a_host_without_sendmail_is_named_only_if_the_crontab_mails_its_output(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mail, "sendmail_program", lambda: None)
    for text, warned in ((b"MAILTO=ops\n@daily backup\n", True), (b'MAILTO=""\n@daily backup\n', False)):
        assert ("--smtp HOST:PORT" in call("check", "-", stdin=text).stdout) is warned


def test_a_service_with_a_mail_server_needs_no_sendmail(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mail, "sendmail_program", lambda: None)
    node = installed_node.InstalledNode("", "", False, None, b"", has_mail_server=True)
    monkeypatch.setattr(installed_node, "installed_node", lambda: node)
    assert "sendmail" not in call("check", "-", stdin=b"MAILTO=ops\n@daily backup\n").stdout


def jobs(text: str, **options: object) -> list[dict[str, object]]:
    return list(convert(text, Options(**{"timezone": "UTC"} | options)).jobs)  # type: ignore[arg-type]


def test_a_job_gets_the_variables_above_its_line() -> None:
    text = "SHELL=/bin/bash\nHOME=/srv\nA='b c'\nCRON_TZ=Asia/Tokyo\n0 5 * * * run\nA=later\n"
    (job,) = jobs(text, user="joe", namespace="old", nodes=("n1",))
    assert job == {
        "name": job["name"],
        "namespace": "old",
        "schedule": "0 5 * * *",
        "timezone": "Asia/Tokyo",
        "command": ["/bin/bash", "-c", "run"],
        "env": {"SHELL": "/bin/bash", "HOME": "/srv", "A": "b c", "CRON_TZ": "Asia/Tokyo"},
        "user": "joe",
        "cwd": "/srv",
        "nodes": ["n1"],
        "overlap": "allow",
        "crontab": True,
        "misfire": {"window": "5m"},
    }
    read_job(job)


def test_the_user_in_the_line_overrides_the_option() -> None:
    assert [job["user"] for job in jobs("@daily www true\n", system=True, user="joe")] == ["www"]


@pytest.mark.parametrize(
    ("written", "command", "stdin"),
    [
        ("a", "a", ""),
        ("a%", "a", ""),
        ("a%b", "a", "b\n"),
        ("a%b%", "a", "b\n"),
        ("a%b%%c", "a", "b\n\nc\n"),
        (r"a \% b%c\%d", "a % b", "c%d\n"),
    ],
)
def test_a_percent_sign_ends_the_command(written: str, command: str, stdin: str) -> None:
    assert Entry(1, "@daily", "", written).command_and_input == (command, stdin)


def test_a_job_keeps_its_name_while_its_line_is_unchanged() -> None:
    before = [job["name"] for job in jobs("0 1 * * * a\n0 2 * * * b\n")]
    after = [job["name"] for job in jobs("A=b\n0 2 * * *   b\n\n0 3 * * * a # new\n0 1 * * * a\n")]
    assert [after[0], after[2]] == [before[1], before[0]]
    assert len({*before, *after}) == 3


def test_an_import_stops_at_a_line_that_cannot_be_converted(tmp_path: Path) -> None:
    path = tmp_path / "tab"
    path.write_text("@reboot warm\n@daily rotate\n")
    result = call("import", "--tz", "UTC", str(path))
    assert (result.exit_code, result.stdout) == (1, "")
    assert f"{path}:1: not imported: @reboot: a cluster does not boot, only its machines do" in result.stderr
    assert "correct the file, or add --skip" in result.stderr


def test_a_missing_file_is_reported() -> None:
    result = call("check", "/nowhere/tab")
    assert result.exit_code == 2
    assert "/nowhere/tab" in result.stderr


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_a_crontab_means_the_same_with_a_mark_and_with_any_line_end(encoding: str, end: str) -> None:
    lines = ("# täglich", 'NAME="Grüße"', "@daily echo $NAME", "")
    result = call("import", "--tz", "UTC", "--host", "web1", "--of-user", "-", stdin=end.join(lines).encode(encoding))
    (job,) = tomllib.loads(result.stdout)["jobs"]
    assert (job["shell"], job["env"]) == ("echo $NAME", {"TZ": "UTC", "NAME": "Grüße"})


@pytest.mark.parametrize("typed", ["php", "./php", "../cron.d/php", "/{folder}/php", "../link"])
def test_a_system_crontab_is_recognized_however_its_path_is_typed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, typed: str
) -> None:
    folder = tmp_path / "etc/cron.d"
    folder.mkdir(parents=True)
    (folder / "php").write_text("@daily deploy /srv/run\n")
    (tmp_path / "etc/link").symlink_to(folder / "php")
    monkeypatch.chdir(folder)
    result = call("check", "-o", "json", typed.format(folder=folder))
    assert [(row["user"], row["command"]) for row in json.loads(result.stdout)] == [("deploy", "/srv/run")]
    # Standard input has no path. So only the lines themselves can show whether each of them has a user.
    assert call("check", "-", stdin=b"@daily ./run deploy\n").exit_code == 0


def test_a_file_in_the_spool_runs_as_its_user(tmp_path: Path) -> None:
    path = tmp_path / "var/spool/cron/crontabs/ann"
    path.parent.mkdir(parents=True)
    path.write_text("@daily backup\n")
    (job,) = tomllib.loads(call("import", "--tz", "UTC", str(path)).stdout)["jobs"]
    assert job["user"] == "ann"


def test_a_program_in_the_path_of_the_crontab_is_no_user(tmp_path: Path) -> None:
    program = tmp_path / "bin/deploy"
    program.parent.mkdir()
    program.touch(0o755)
    result = call("check", "-o", "json", "-", stdin=f"PATH=/bin:{program.parent}\n@daily deploy /srv/run\n".encode())
    assert json.loads(result.stdout)[1]["command"] == "deploy /srv/run"


def test_an_ambiguous_crontab_needs_a_flag(tmp_path: Path) -> None:
    path = tmp_path / "tab"
    path.write_text("@daily deploy /srv/run\n")
    result = call("check", str(path))
    assert result.exit_code == 2
    assert "in line 1, 'deploy' may be a user or a command; use --system if each line has a user" in result.stderr
    for flag, user, command in (("--system", "deploy", "/srv/run"), ("--of-user", "", "deploy /srv/run")):
        (row,) = json.loads(call("check", "-o", "json", flag, str(path)).stdout)
        assert (row["user"], row["command"]) == (user, command)


def test_the_programs_of_a_users_crontab_do_not_become_users(tmp_path: Path) -> None:
    path = tmp_path / "dotfiles/etc/crontab"
    path.parent.mkdir(parents=True)
    path.write_text("@daily bash ~/tidy\n")
    result = call("import", str(path))
    assert result.exit_code == 2
    assert "line 1 has 'bash' instead of a user; use --system if" in result.stderr
    (row,) = json.loads(call("check", "-o", "json", "--of-user", str(path)).stdout)
    assert (row["user"], row["command"]) == ("", "bash ~/tidy")


def test_check_warns_that_cron_rejects_a_file_with_a_carriage_return_in_an_empty_line() -> None:
    warning = "on Debian, cron runs no line of this file, because the empty line 2 ends with a carriage return"
    assert warning in call("check", "-", stdin=b"@daily a\r\n\r\n@daily b\r\n").output
    assert "cron runs no line" not in call("check", "-", stdin=b"@daily a\r\n@daily b\r\n").output


def test_text_in_latin_1_is_refused_with_a_hint() -> None:
    result = call("check", "-", stdin="# täglich\n@daily echo Grüße\n@daily b\n".encode("latin-1"))
    assert result.exit_code == 1
    assert "line 2: not imported\n    note     it has bytes that are not UTF-8; convert the file: " in result.stdout
    assert "line 3: imported" in result.stdout


@pytest.mark.processes
def test_a_run_waits_for_its_processes_in_the_background_and_keeps_the_exit_code() -> None:
    import subprocess

    (job,) = jobs("@daily (sleep 0.05; echo end) & sh -c 'exit 3'\n")
    done = subprocess.run(["/bin/sh", "-c", str(job["shell"])], capture_output=True, text=True, check=False)
    assert (done.stdout, done.returncode) == ("end\n", 3)


@pytest.fixture
def tab(tmp_path: Path) -> Path:
    path = tmp_path / "ann.crontab"
    path.write_text("0 1 * * * first\n0 2 * * * second\n")
    return path


def import_into(shell: Shell, *args: object, host: str = "web1", user: str = "ann") -> str:
    """Import a file, and return what is printed."""
    return shell.ok(
        "crontab", "import", "--apply", "--tz", "UTC", "--host", host, "--user", user, "--yes", *map(str, args)
    )


def commands(shell: Shell) -> list[str]:
    return sorted(f"{job['schedule'].split()[1]} {job['shell']}" for job in shell.json("job", "list"))


def test_the_command_that_disables_lines_counts_them_as_crontab_prints_them(shell: Shell, tmp_path: Path) -> None:
    """`crontab -l` leaves out the three lines that `crontab` wrote at the start of the file."""
    copy = tmp_path / "var/spool/cron/crontabs/ann"
    copy.parent.mkdir(parents=True)
    lines = ("# DO NOT EDIT THIS FILE - edit the master", "# (- installed on Thu)", "# (Cron version)", "# mine")
    copy.write_text("\n".join((*lines, "@daily first", "99 * * * * wrong", "")))
    assert import_into(shell, "--skip", copy).endswith("with: crontab -u ann -l | sed '2s/^/#/' | crontab -u ann -\n")


@pytest.mark.parametrize("action", ["--apply", "--dry-run"])
@pytest.mark.parametrize(
    ("place", "warning"),
    [
        (("--node", "n7"), "warning: nodes: this cluster has no node n7; it has n1"),
        (("--workers", "web"), "warning: workers: no worker has joined web, so runs wait"),
    ],
)
def test_an_import_warns_once_if_no_host_can_run_the_jobs(shell: Shell, tab: Path, action, place, warning) -> None:
    result = shell("crontab", "import", action, "--user", "ann", *place, str(tab))
    assert (result.exit_code, result.stderr.count(warning)) == (0, 1)


def test_an_import_to_a_node_that_exists_has_no_warning(shell: Shell, tab: Path) -> None:
    shell.ok("channel", "set", "ops", "mail", "ops@example.org")
    result = shell("crontab", "import", "--apply", "--user", "ann", "--node", "n1", "--notify", "ops", str(tab))
    assert (result.exit_code, result.stderr) == (0, "")


def test_an_import_shows_each_change_before_it_happens(shell: Shell, tab: Path) -> None:
    output = import_into(shell, tab)
    where = (
        "The jobs run together on one node, because web1 is no eligible node; if it is lost, another node takes over.\n"
    )
    (first, second) = (job["name"] for job in shell.json("job", "list"))
    assert output == (
        f"+ {first}  create: at 01:00 (UTC), as ann\n"
        f"+ {second}  create: at 02:00 (UTC), as ann\n"
        f"{where}"
        f"2 jobs of {tab}, 2 changed\n"
        "cron on web1 may still run the same lines. If so, disable them there with: crontab -u ann -r\n"
    )
    tab.write_text("30 2 * * * second\n")
    output = import_into(shell, tab)
    assert output == (f"~ {second}  update: schedule\n- {first}  delete\n{where}1 job of {tab}, 2 changed\n")
    (job,) = shell.json("job", "list")
    assert (job["shell"], job["owner"]) == ("second", f"crontab://ann@web1{tab}")


def test_a_dry_run_changes_nothing(shell: Shell, tab: Path) -> None:
    output = shell.ok("crontab", "import", "--dry-run", "--tz", "UTC", str(tab))
    assert output.endswith("would change: 2 jobs\n")
    assert shell.json("job", "list") == []


def test_the_same_file_of_another_host_or_user_has_its_own_jobs(shell: Shell, tab: Path) -> None:
    import_into(shell, tab)
    import_into(shell, tab, host="web2")
    import_into(shell, tab, user="joe")
    assert len(shell.json("job", "list")) == 6
    tab.write_text("0 1 * * * first\n")
    import_into(shell, tab, host="web2")
    assert commands(shell) == ["1 first"] * 3 + ["2 second"] * 2


def test_an_import_for_another_node_asks_for_the_host(shell: Shell, tab: Path) -> None:
    for node, code in (("n1", 0), ("n2", 2)):
        result = shell("crontab", "import", "--apply", "--tz", "UTC", "--user", "ann", "--node", node, str(tab))
        assert result.exit_code == code
    assert "--host: the last import had --node n1, not n2, so this file may be from another host; name" in result.stderr


@pytest.mark.parametrize(
    ("before", "after", "count"),
    [
        ("3f9c2b7d10ae", "b7d10ae3f9c2", 2),  # Docker generates such names.
        ("web-7d9f8b6c5d-x2x4z", "web-5c6b8f9d7d-4zx2x", 2),  # Kubernetes generates such names.
        ("web1", "web2", 4),
        ("web1-frankfurt-node1", "web1-frankfurt-node2", 4),
    ],
)
def test_a_new_container_takes_over_the_jobs_of_the_last_one(
    shell: Shell, tab: Path, monkeypatch: pytest.MonkeyPatch, before: str, after: str, count: int
) -> None:
    for host in (before, after):
        monkeypatch.setattr("socket.gethostname", lambda host=host: host)
        output = shell.ok("crontab", "import", "--apply", "--tz", "UTC", "--yes", str(tab))
    assert len(shell.json("job", "list")) == count
    # If Docker or Kubernetes generated the host names, the second import takes over the jobs of the first one. If not,
    # it adds jobs, and prints a hint, because the host may have been renamed.
    assert ("If this host was renamed" in output) == (count == 4)


def test_an_emptied_file_deletes_jobs_only_with_prune(shell: Shell, tab: Path) -> None:
    import_into(shell, tab)
    names = [job["name"] for job in shell.json("job", "list")]
    tab.write_text("# nothing\n")
    output = import_into(shell, tab)
    assert output.startswith(f"{tab} has no jobs. These jobs of earlier imports stay: {', '.join(names)}\n")
    assert len(shell.json("job", "list")) == 2
    import_into(shell, tab, "--prune")
    assert shell.json("job", "list") == []


@pytest.mark.parametrize("typed", ["ann.crontab", "./ann.crontab", "{path}"])
def test_jobs_that_release_0_2_0_imported_are_taken_over(shell: Shell, tab: Path, typed: str) -> None:
    owner = f"crontab:{typed.format(path=tab)}"
    job = {"schedule": "0 1 * * *", "user": "ann", "overlap": "allow"}
    old = [
        job | {"name": "first-2f47bb", "shell": "first", "paused": True},
        job | {"name": "second-d5aa2e", "shell": "second", "user": "joe"},
        job | {"name": "gone-8faaf9", "shell": "gone"},
    ]
    shell.ok("apply", "-f", "-", stdin=json.dumps({"owner": owner, "jobs": old}))
    output = import_into(shell, tab)
    assert f"  rename from first-2f47bb; take over from {owner}: " in output
    assert "An earlier import of a file with this name created 2 other jobs. They stay" in output
    assert "delete them: peercron job rm second-d5aa2e gone-8faaf9\n" in output
    jobs = {job["name"]: job for job in shell.json("job", "list")}
    assert len(jobs) == 4
    (first,) = (job for job in jobs.values() if job["shell"] == "first")
    assert (first["owner"], first["paused"]) == (f"crontab://ann@web1{tab}", True)
    assert jobs["second-d5aa2e"]["owner"] == owner
    # A second import finds the same jobs, and changes nothing.
    assert import_into(shell, tab).splitlines()[-1] == f"2 jobs of {tab}, 0 changed"


def test_an_import_with_sudo_prints_commands_with_sudo(
    shell: Shell, tab: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUDO_USER", "bob")
    output = import_into(shell, tab, "--paused")
    assert "with: sudo crontab -u ann -r\n" in output
    assert "resume them: sudo peercron job resume " in output


def test_new_jobs_can_be_added_paused(shell: Shell, tab: Path) -> None:
    output = import_into(shell, tab, "--paused")
    jobs = shell.json("job", "list")
    assert [job["paused"] for job in jobs] == [True, True]
    assert "When cron no longer runs their lines, resume them" in output
    assert output.endswith(f": peercron job resume {jobs[0]['name']} {jobs[1]['name']}\n")
    shell.ok("job", "resume", jobs[0]["name"])
    import_into(shell, tab, "--paused")
    assert [job["paused"] for job in shell.json("job", "list")] == [False, True]


@pytest.mark.parametrize(
    ("runs_as", "args", "warning"),
    [
        ("root", (), "The jobs run as root, the user of node n1. To choose another user: --user NAME"),
        ("svc", ("--user", "ann"), "node n1 runs as svc, and cannot take the user ann"),
        ("root", ("--user", "ann"), ""),
        ("ann", ("--user", "ann"), ""),
    ],
)
def test_an_import_warns_if_jobs_run_as_the_wrong_user(
    shell: Shell, tab: Path, monkeypatch: pytest.MonkeyPatch, runs_as: str, args: tuple[str, ...], warning: str
) -> None:
    status = shell.node.status() | {"runs_as": runs_as, "node": "n1"}
    monkeypatch.setattr(shell.node, "status", lambda: status)
    output = shell("crontab", "import", "--apply", "--tz", "UTC", *args, str(tab)).output
    assert warning in output
    assert bool(warning) == ("user of node n1" in output or "n1 runs as" in output or "--job-users" in output)


@pytest.mark.processes
def test_the_input_after_a_percent_sign_reaches_the_command() -> None:
    import subprocess

    (job,) = jobs("@daily cat; echo end%it's%two lines\n")
    done = subprocess.run(["/bin/sh", "-c", str(job["shell"])], capture_output=True, text=True, check=True)
    assert done.stdout == "it's\ntwo lines\nend\n"


def test_an_import_is_printed_as_json(shell: Shell, tmp_path: Path) -> None:
    file = tmp_path / "crontab"
    file.write_text("0 2 * * * /bin/true\n")
    command = ("crontab", "import", *flags(file))
    assert [job["schedule"] for job in shell.json(*command)["jobs"]] == ["0 2 * * *"]
    for flag, action in (("--dry-run", "create"), ("--apply", "create"), ("--apply", "unchanged")):
        assert [change["action"] for change in shell.json(*command, flag)] == [action]
    file.write_text("")
    assert shell.json(*command, "--apply") == []


def import_on_all(shell, tab, monkeypatch, host):
    monkeypatch.setattr("socket.gethostname", lambda: host)
    options = ("--apply", "--tz", "UTC", "--user", "ann", "--workers", "web", "--on-all")
    return shell.ok("crontab", "import", *options, str(tab))


def test_equal_crontabs_of_many_hosts_become_one_job_for_each_line(shell, tab, monkeypatch):
    first = import_on_all(shell, tab, monkeypatch, "web1")
    assert "cron on each worker of web may still run the same lines" in first
    assert f"2 jobs of {tab}, 0 changed" in import_on_all(shell, tab, monkeypatch, "web2")
    assert [(job["workers"], job["mode"]) for job in shell.json("job", "list")] == [(["web"], "parallel")] * 2


def test_an_import_for_all_names_the_hosts_whose_lines_would_run_twice(shell, tab, monkeypatch):
    for number in range(7):
        import_into(shell, tab, host=f"web{number}")
    warning = "same file on host web0, web1, web2, web3, web4 and 2 more. They stay, so a line may run twice on a host."
    assert warning in import_on_all(shell, tab, monkeypatch, "web1")


def test_without_on_all_one_worker_of_the_groups_runs_a_line():
    (job,) = jobs("@daily tidy\n", workers=("web", "db"))
    assert (job["workers"], "mode" in job) == (["web", "db"], False)


def test_a_wrong_group_is_refused_once(tab):
    result = call("check", "--workers", "web,db", str(tab))
    assert result.exit_code == 2
    assert result.stderr.count("web,db") == 1
