"""How a command is started, and the reasons that are given if it cannot start."""

from __future__ import annotations

import json
import os
import pwd
import signal
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask, EnvEntry, SecretSource
from peercron.execution.attempt_records import MARK_VARIABLE
from peercron.execution.cpu_time_slice import DEFAULT_NS
from peercron.execution.interfaces import AttemptResult
from peercron.execution.lease import SharedLease
from peercron.execution.shepherd import command_start
from peercron.execution.shepherd.command_start import (
    NOT_FOUND,
    NOT_STARTED,
    ChildPipes,
    LaunchError,
    change_directory,
    command_environment,
    explain_exit,
    program_of,
    run_command,
)
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.system import linux
from tests.execution.conftest import Harness
from tests.execution.guardian.guardian_in_manual_time import launch

ROOT = os.getuid() == 0


def environment(result: AttemptResult) -> dict[str, str]:
    assert result.outcome is AttemptState.SUCCEEDED, result
    return dict(line.split("=", 1) for line in result.output_tail.splitlines())


def entry(name: str, source: SecretSource, value: str) -> EnvEntry:
    return EnvEntry(name=name, source=source, value=value)


@pytest.mark.processes
async def test_a_command_gets_only_the_documented_variables(node: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = environment(await node.run(CommandTask(argv=("/usr/bin/env",)), env={"PEERCRON_RUN_ID": "uid/1"}))
    user = pwd.getpwuid(os.getuid())
    assert seen.pop("PEERCRON_MARK")
    assert seen.pop("PATH") == os.environ["PATH"]
    assert {name for name in seen if not name.startswith(("LC_", "LANG", "TZ"))} == {
        "HOME", "SHELL", "USER", "LOGNAME", "PEERCRON_RUN_ID",
    }  # fmt: skip
    assert (seen["HOME"], seen["USER"], seen["LOGNAME"]) == (user.pw_dir, user.pw_name, user.pw_name)
    assert (seen["SHELL"], seen["PEERCRON_RUN_ID"]) == ("/bin/sh", "uid/1")


@pytest.mark.processes
async def test_entries_are_read_from_their_sources(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "secret").write_text("geheim\n")
    (tmp_path / "token").write_text("t=1")
    monkeypatch.setenv("OF_THE_NODE", "n")
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    task = CommandTask(
        argv=("/usr/bin/env",),
        env=(
            entry("A", SecretSource.LITERAL, "ä b"),
            EnvEntry("B", SecretSource.FILE, str(tmp_path / "secret"), mask=False),
            entry("C", SecretSource.ENV, "OF_THE_NODE"),
            entry("D", SecretSource.CREDENTIAL, "token"),
            entry("HOME", SecretSource.LITERAL, "/tmp"),
            entry("PEERCRON_RUN_ID", SecretSource.LITERAL, "forged"),
        ),
    )
    harness = Harness(tmp_path)
    await harness.supervisor.start()  # the guardian copies the environment when it starts
    harness.lease(60, 61)
    seen = environment(await harness.run(task))
    await harness.supervisor.close(0)
    assert (seen["A"], seen["B"], seen["C"], seen["D"]) == ("ä b", "geheim", "n", "t=1")
    assert seen["HOME"] == "/tmp"
    assert seen["PEERCRON_RUN_ID"] == "uid/1", "a job cannot override the PEERCRON variables"


@pytest.mark.processes
async def test_a_command_starts_in_cwd_or_in_the_home_directory(node: Harness) -> None:
    home = str(Path(pwd.getpwuid(os.getuid()).pw_dir))
    assert (await node.run(CommandTask(argv=("pwd",)))).output_tail == f"{home}\n"
    assert (await node.run(CommandTask(argv=("pwd",), cwd="/usr"))).output_tail == "/usr\n"


@pytest.fixture
def in_background() -> Iterator[None]:
    """Ignore INT and QUIT, like the background commands of a shell."""
    before = {number: signal.signal(number, signal.SIG_IGN) for number in (signal.SIGINT, signal.SIGQUIT)}
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.mark.processes
async def test_a_command_starts_with_the_default_signal_handling(in_background: None, node: Harness) -> None:
    """Python ignores PIPE, the guardian ignores TERM, and a shell ignores QUIT for background commands.

    If a command inherited this handling, it would not end when it should.
    """
    result = await node.run("grep -E 'Sig(Ign|Blk)' /proc/self/status")
    assert [int(line.split()[1], 16) for line in result.output_tail.splitlines()] == [0, 0]


@pytest.mark.processes
async def test_a_command_inherits_no_descriptor_of_the_guardian(node: Harness) -> None:
    result = await node.run(CommandTask(argv=("ls", "/proc/self/fd")))
    assert result.output_tail.split() == ["0", "1", "2", "3"], "three streams, and the directory that ls reads"


NOWHERE = "/nowhere/at/all"
SCRIPTS = (
    ("lost", 0o755, b"#!/nowhere/sh\n"),
    ("plain", 0o644, b""),
    ("bare", 0o755, b"echo\n"),
    ("dos", 0o755, b"#!/bin/sh\r\necho hi\r\n"),
)
FAILURES: dict[str, tuple[CommandTask, int, str]] = {
    "no program": (CommandTask(argv=("no-such-program-x",)), 127, "there is no program no-such-program-x in "),
    "no file": (CommandTask(argv=(NOWHERE,)), 127, f"there is no program {NOWHERE}"),
    "a relative path": (CommandTask(argv=("./x",), cwd="/usr"), 127, "there is no program ./x in /usr"),
    "no folder": (
        CommandTask(argv=("/usr/x/y",)),
        127,
        "there is no program /usr/x/y: the folder /usr/x does not exist",
    ),
    "no interpreter": (CommandTask(argv=("{folder}/lost",)), 127, "cannot run {folder}/lost: it needs the interpreter"),
    "Windows line ends": (
        CommandTask(argv=("{folder}/dos",)),
        127,
        r"cannot run {folder}/dos: it needs the interpreter '/bin/sh\r', which does not exist; the file has",
    ),
    "no interpreter for a program of the search path": (
        CommandTask(argv=("lost",), env=(entry("PATH", SecretSource.LITERAL, "/usr/bin:{folder}"),)),
        127,
        "cannot run {folder}/lost: it needs the interpreter '/nowhere/sh', which does not exist",
    ),
    "no permission": (CommandTask(argv=("{folder}/plain",)), 126, "cannot run {folder}/plain: Permission denied"),
    "no #! line": (CommandTask(argv=("{folder}/bare",)), 126, "cannot run {folder}/bare: Exec format error (a script"),
    "a directory": (CommandTask(argv=("/usr",)), 126, "cannot run /usr: Permission denied"),
    "no cwd": (CommandTask(argv=("true",), cwd=NOWHERE), 126, f"cannot enter the working directory {NOWHERE}: No such"),
    "a relative cwd": (
        CommandTask(argv=("true",), cwd="here"),
        126,
        "the working directory must be an absolute path; got here",
    ),
    "no user": (CommandTask(argv=("true",), user="nobody-x"), 126, "there is no user nobody-x on this host"),
    "a NUL": (CommandTask(argv=("true", "a\0b")), 126, "cannot run true: embedded null byte"),
    "too long": (CommandTask(argv=("true", "x" * 200_000)), 126, "cannot run true: Argument list too long"),
    "no secret": (
        CommandTask(argv=("true",), env=(entry("DSN", SecretSource.FILE, NOWHERE),)),
        126,
        f"environment entry DSN: file {NOWHERE}: No such file or directory",
    ),
    "no variable": (
        CommandTask(argv=("true",), env=(entry("DSN", SecretSource.ENV, "NOT_THERE"),)),
        126,
        "environment entry DSN: the node has no variable NOT_THERE",
    ),
    "no credentials": (
        CommandTask(argv=("true",), env=(entry("DSN", SecretSource.CREDENTIAL, "dsn"),)),
        126,
        "environment entry DSN: the node has no variable CREDENTIALS_DIRECTORY",
    ),
    "a credential outside its directory": (
        CommandTask(argv=("true",), env=(entry("DSN", SecretSource.CREDENTIAL, "../dsn"),)),
        126,
        "environment entry DSN: invalid credential name '../dsn'",
    ),
    "a large secret": (
        CommandTask(argv=("true",), env=(entry("DSN", SecretSource.FILE, "/dev/zero"),)),
        126,
        "environment entry DSN: file /dev/zero is larger than 65536 bytes",
    ),
}


@pytest.mark.processes
async def test_a_command_that_cannot_start_fails_with_a_reason(node: Harness) -> None:
    for name, mode, text in SCRIPTS:
        (node.folder / name).write_bytes(text)
        (node.folder / name).chmod(mode)
    for case, (task, code, reason) in FAILURES.items():
        argv = (task.argv[0].format(folder=node.folder), *task.argv[1:])
        env = tuple(replace(each, value=each.value.format(folder=node.folder)) for each in task.env)
        result = await node.run(replace(task, argv=argv, env=env))
        assert (result.outcome, result.exit_code) == (AttemptState.FAILED, code), case
        assert result.reason.startswith(reason.format(folder=node.folder)), case
        assert result.started_ms is None, case
        assert (result.run_id, result.token) not in node.started, case


@pytest.mark.processes
async def test_a_shell_command_names_the_missing_interpreter_of_its_script(node: Harness) -> None:
    """The shell itself says `not found`, although the file exists."""
    (node.folder / "dos").write_bytes(b"#!/bin/sh\r\necho hi\r\n")
    (node.folder / "dos").chmod(0o755)
    result = await node.run("./dos --quick")
    assert (result.outcome, result.exit_code) == (AttemptState.FAILED, 127)
    why = r"it needs the interpreter '/bin/sh\r', which does not exist; the file has Windows line ends"
    assert result.reason.startswith(f"exit code 127: cannot run {node.folder}/dos: {why}")
    assert (await node.run("true; exit 127")).reason == "exit code 127"


@pytest.mark.processes
async def test_a_secret_never_appears_in_a_result(node: Harness) -> None:
    (node.folder / "secret").write_text("geheim\0x")
    task = CommandTask(argv=("true",), env=(entry("DSN", SecretSource.FILE, str(node.folder / "secret")),))
    result = await node.run(task)
    assert result.outcome is AttemptState.FAILED
    assert "geheim" not in result.reason + result.output_tail


@pytest.mark.root
@pytest.mark.skipif(not ROOT, reason="only root can become another user")
async def test_a_command_runs_as_its_user(tmp_path: Path) -> None:
    nobody, own_groups = pwd.getpwnam("nobody"), os.getgroups()
    harness = Harness(tmp_path)
    os.setgroups([*own_groups, 4242])  # a group of the node, which the command must not inherit
    try:
        await harness.supervisor.start()
    finally:
        os.setgroups(own_groups)
    harness.lease(60, 61)
    shell = "id -u; id -g; id -G; echo $USER $LOGNAME $HOME; pwd"
    result = await harness.run(CommandTask(shell=shell, user="nobody"))
    await harness.supervisor.close(0)
    uid, gid, groups, names, where = result.output_tail.splitlines()
    assert (int(uid), int(gid)) == (nobody.pw_uid, nobody.pw_gid)
    assert [int(group) for group in groups.split()] == sorted(os.getgrouplist("nobody", nobody.pw_gid))
    assert names == f"nobody nobody {nobody.pw_dir}"
    assert where in (nobody.pw_dir, "/")


@pytest.mark.root
@pytest.mark.skipif(not ROOT, reason="only root can become another user")
async def test_another_user_can_open_its_input_again(node: Harness) -> None:
    result = await node.run(CommandTask(shell="cat; cat /dev/stdin", user="nobody"), payload=b"push\n")
    assert result.output_tail == "push\npush\n"


@pytest.mark.root
@pytest.mark.skipif(not ROOT, reason="only root can become another user")
async def test_a_user_may_be_a_uid_and_its_processes_can_be_killed(node: Harness) -> None:
    node.folder.chmod(0o777)
    uid = pwd.getpwnam("nobody").pw_uid
    key = node.launch(CommandTask(shell="trap '' TERM; while :; do sleep 0.05; done", user=str(uid)), kill_grace_ms=100)
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED


@pytest.mark.root
@pytest.mark.skipif(not ROOT, reason="only root can become another user")
async def test_secrets_are_read_as_the_node_and_cwd_is_entered_as_the_user(node: Harness) -> None:
    secret = node.folder / "secret"
    secret.write_text("geheim")
    secret.chmod(0o600)
    env = (entry("DSN", SecretSource.FILE, str(secret)),)
    assert (await node.run(CommandTask(shell="echo $DSN", env=env, user="nobody"))).output_tail == "***\n"
    (node.folder / "closed").mkdir(mode=0o700)
    result = await node.run(CommandTask(argv=("true",), cwd=str(node.folder / "closed"), user="nobody"))
    assert result.reason.endswith("closed: Permission denied")


@pytest.mark.default  # the scripts run only that tier as an ordinary user
@pytest.mark.skipif(ROOT, reason="root can become any user")
async def test_only_root_can_run_a_command_as_another_user(node: Harness) -> None:
    result = await node.run(CommandTask(argv=("true",), user="root"))
    assert result.reason.startswith("cannot become user root: the node runs as uid")


# Tests without processes.


def test_the_variables_of_the_run_replace_those_of_the_job() -> None:
    given = {"env": [["A", "literal", "1"], ["B", "literal", "1"]], "variables": {"B": "2"}}
    found = command_environment(launch("k", **given), "mark")
    assert (found["A"], found["B"], found[MARK_VARIABLE], found["SHELL"]) == ("1", "2", "mark", "/bin/sh")
    worker = command_environment(launch("k", **given, worker=True), "mark")
    assert ("A" in worker, worker["B"]) == (False, "2"), "a worker gets the `env` of the job later, with its work"


def test_a_command_has_the_name_and_home_of_its_user(monkeypatch: pytest.MonkeyPatch) -> None:
    own = pwd.getpwuid(os.getuid())
    found = command_environment(launch("k"), "mark")
    assert (found["USER"], found["HOME"]) == (own.pw_name, own.pw_dir)
    monkeypatch.setattr(pwd, "getpwuid", {}.__getitem__)  # as in a container whose user has only a number
    found = command_environment(launch("k"), "mark")
    assert ("USER" in found, found["HOME"]) == (False, "/")


def test_a_command_has_its_arguments_or_a_shell() -> None:
    assert program_of(launch("k", argv=["echo", "$A"])) == ["echo", "$A"]
    text = "echo $A"
    assert program_of(launch("k", argv=[], shell=text)) == ["/bin/sh", "-c", text]


def test_a_command_starts_in_its_directory_or_at_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    home, missing = tmp_path / "home", str(tmp_path / "missing")
    home.mkdir()
    change_directory("", str(home))
    assert Path.cwd() == home
    change_directory("", missing)
    assert os.getcwd() == "/"
    for cwd, problem in (
        ("x", "must be an absolute path; got x"),
        (missing, f"cannot enter .* {missing}: No such file"),
    ):
        with pytest.raises(LaunchError, match=problem) as error:
            change_directory(cwd, str(home))
        assert error.value.code == NOT_STARTED


@pytest.mark.parametrize(
    ("given", "status"),
    [({"argv": ["x"]}, 127 << 8), ({}, None), ({}, 9), ({}, 1 << 8), ({"user": "nobody-here"}, 127 << 8)],
)
def test_only_a_shell_that_found_no_program_is_explained(tmp_path: Path, given: dict[str, object], status: int) -> None:
    script = tmp_path / "x"
    script.write_text("#!/no/such/shell\n")
    script.chmod(0o700)
    shell = "" if "argv" in given else str(script)
    assert explain_exit(launch("k", **{"argv": [], "shell": shell} | given), status) == ""
    secret_path = [["PATH", "file", str(tmp_path)]]
    assert explain_exit(launch("k", argv=[], shell="x", env=secret_path), 127 << 8) == ""
    assert "/no/such/shell" in explain_exit(launch("k", argv=[], shell=str(script)), 127 << 8)


@pytest.mark.parametrize(
    ("shell", "given"),
    [
        ("x", {"env": [["PATH", "literal", "{folder}"]]}),
        ("./x", {"env": [["HOME", "literal", "{folder}"]]}),
        ("./x", {"env": [["HOME", "literal", "/"]], "cwd": "{folder}"}),
    ],
)
def test_the_program_of_a_shell_is_sought_where_the_command_ran(
    tmp_path: Path, shell: str, given: dict[str, object]
) -> None:
    (tmp_path / "x").write_text("#!/no/such/shell\n")
    (tmp_path / "x").chmod(0o700)
    fields = json.loads(json.dumps(given).replace("{folder}", str(tmp_path)))
    assert "/no/such/shell" in explain_exit(launch("k", argv=[], shell=shell, **fields), 127 << 8)


#: The user of a job.
WWW = pwd.struct_passwd(("www", "x", 33, 34, "", "/srv/www", "/bin/false"))


class ForkedChild:
    """The forked child of a shepherd, played by this process. `log` has everything that it changes, in order.

    Each exec fails with `error`.
    """

    #: The descriptors of the pipes between the child and the shepherd.
    GO, INPUT, OUTPUT = 96, 97, 98

    def __init__(self) -> None:
        self.log: list[tuple[object, ...]] = []
        #: (path, arguments, variables) of each exec.
        self.programs: list[tuple[str, list[str], dict[str, str]]] = []
        self.error: Exception = FileNotFoundError()
        self.cannot_become: Exception | None = None
        self.is_released = True
        self.uid = 0

    def run(self, *, shepherd: int | None = None, oom_score: str | None = None, **given: Any) -> tuple[str, int]:
        """Run the child until it exits. Returns what it reports: why the command did not start, and an exit code."""
        errors, error = os.pipe()
        pipes = ChildPipes(self.GO, given.pop("input", self.INPUT), self.OUTPUT, error)
        context = GuardianContext("", "", "", -1, SharedLease(), oom_score)
        order, parent = launch("k", **given), os.getppid() if shepherd is None else shepherd
        with pytest.MonkeyPatch.context() as patch:
            self._patch(patch)
            with pytest.raises(SystemExit) as exited:
                run_command(order, mark="m", pipes=pipes, shepherd=parent, context=context)
        assert exited.value.code == NOT_STARTED
        reason, code = json.loads(os.read(errors, 9_999))
        for descriptor in (errors, error):
            os.close(descriptor)
        return reason, code

    def _patch(self, patch: pytest.MonkeyPatch) -> None:
        for module, name in (
            *((os, name) for name in ("setsid", "setgroups", "setgid", "chdir", "dup2")),
            *((linux, name) for name in ("set_oom_score", "die_with_parent")),
            *((signal, name) for name in ("signal", "pthread_sigmask")),
            (command_start, "set_time_slice"),
        ):
            patch.setattr(module, name, lambda *given, name=name: self.log.append((name, *given)))
        patch.setattr(os, "read", lambda *_: b"!" if self.is_released else b"")
        patch.setattr(os, "getuid", lambda: self.uid)
        patch.setattr(os, "setuid", self._set_user)
        patch.setattr(os, "getgrouplist", lambda name, group: [group, 7] if name == "www" else [])
        patch.setattr(os, "execvpe", self._execute)
        patch.setattr(os, "_exit", self._exit)
        patch.setattr(pwd, "getpwnam", lambda _: WWW)
        patch.setattr(pwd, "getpwuid", lambda _: WWW)

    def _set_user(self, uid: int) -> None:
        if self.cannot_become is not None:
            raise self.cannot_become
        self.log.append(("setuid", uid))

    def _execute(self, path: str, arguments: list[str], variables: dict[str, str]) -> None:
        self.programs.append((path, arguments, variables))
        raise self.error

    def _exit(self, code: int) -> None:
        raise SystemExit(code)


STREAMS = [("dup2", ForkedChild.INPUT, 0), ("dup2", ForkedChild.OUTPUT, 1), ("dup2", ForkedChild.OUTPUT, 2)]
IGNORED = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGPIPE, signal.SIGXFSZ)
SIGNALS = [*(("signal", signum, signal.SIG_DFL) for signum in IGNORED), ("pthread_sigmask", signal.SIG_SETMASK, ())]


@pytest.mark.parametrize("oom_score", [None, "12"])
def test_a_forked_child_undoes_what_the_guardian_has_set_for_itself(oom_score: str | None) -> None:
    child = ForkedChild()
    assert child.run(argv=["x", "y"], cwd="/srv", oom_score=oom_score, variables={"A": "1"}) == (
        f"there is no program x in {os.environ['PATH']}",
        NOT_FOUND,
    )
    assert child.log == [
        ("setsid",),
        *STREAMS,
        *([("set_oom_score", oom_score)] if oom_score else []),
        ("set_time_slice", DEFAULT_NS),
        ("die_with_parent",),
        ("chdir", "/srv"),
        *SIGNALS,
    ]
    ((path, arguments, variables),) = child.programs
    assert (path, arguments, variables["A"], variables["HOME"]) == ("x", ["x", "y"], "1", "/srv/www")


def test_a_forked_child_gives_up_the_rights_of_the_node_before_it_uses_a_path_of_the_job() -> None:
    child = ForkedChild()
    child.run(user="www", worker=True, cwd="/srv")
    rights = [("setgroups", [34, 7]), ("setgid", 34), ("setuid", 33)]
    # `die_with_parent` comes after the change of the user, because that change resets it.
    assert child.log[5:9] == [*rights, ("die_with_parent",)]
    # A worker starts in the user's home. It enters `cwd` when it gets its work.
    assert child.log[9] == ("chdir", "/srv/www")
    child.log.clear()
    child.uid = 33
    child.run(user="www")
    assert not {("setuid", 33), ("setgid", 34)} & {each[:2] for each in child.log if each[0] != "setgroups"}


def test_a_command_without_input_reads_an_empty_file() -> None:
    child = ForkedChild()
    child.run(input=-1)
    (stdin,) = [each[1] for each in child.log if each[0] == "dup2" and each[2] == 0]
    assert isinstance(stdin, int)
    assert os.readlink(f"/proc/self/fd/{stdin}") == os.devnull
    os.close(stdin)


def test_a_forked_child_exits_if_its_attempt_was_ended_or_its_shepherd_has_died() -> None:
    ended, orphan = ForkedChild(), ForkedChild()
    ended.is_released = False
    ended.run()
    assert ended.log == [("setsid",)]
    orphan.run(shepherd=os.getpid())
    assert (orphan.log[-1], orphan.programs) == (("die_with_parent",), [])


@pytest.mark.parametrize(
    ("changes", "given", "problem"),
    [
        ({"error": ValueError("embedded null byte")}, {"argv": ["/x"]}, "cannot run /x: embedded null byte"),
        ({"error": RuntimeError("odd")}, {}, "cannot start: odd"),
        ({"error": RuntimeError("x" * 999)}, {}, f"cannot start: {'x' * 486}"),
        ({}, {"cwd": "x"}, "the working directory must be an absolute path; got x"),
        ({}, {"env": [["A", "vault", "x"]]}, "environment entry A: unknown source 'vault'"),
        (
            {"uid": 5, "cannot_become": PermissionError()},
            {"user": "www"},
            "cannot become user www: the node runs as uid 5; it must run as root, with CAP_SETUID and CAP_SETGID, "
            "or as a service: sudo peercron service install --job-users www",
        ),
    ],
)
def test_a_forked_child_reports_why_the_command_cannot_start(
    changes: dict[str, Any], given: dict[str, Any], problem: str
) -> None:
    child = ForkedChild()
    vars(child).update(changes)
    assert child.run(**given) == (problem, NOT_STARTED)
