"""Turns a forked child of the shepherd into the command.

The order of the steps matters: secrets are read with the node's permissions, and everything after that is done as the
job's user. Without `cwd` a command starts in its user's home directory, as under cron, or in / if there is none.
"""

from __future__ import annotations

import json
import os
import pwd
import signal
from functools import cache
from typing import NamedTuple, NoReturn

from peercron.execution.attempt_records import MARK_VARIABLE
from peercron.execution.constants import REASON_CHARS_MAX
from peercron.execution.containers.watch import ContainerWatch
from peercron.execution.cpu_time_slice import DEFAULT_NS, set_time_slice
from peercron.execution.guardian.protocol import Launch
from peercron.execution.shepherd.environment import base_environment, inherited_variables, resolve
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.script_file import program_for_script_in_memory
from peercron.system import linux
from peercron.system.host.exec_errors import explain_exec_error, explain_shell_failure
from peercron.system.host.references import Unresolved

#: Exit codes that mean that the command did not start. A shell uses the same ones.
NOT_FOUND = 127
NOT_STARTED = 126
#: The command starts with the default handling of these signals, even if this process ignores them.
IGNORED_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGPIPE, signal.SIGXFSZ)


class LaunchError(Exception):
    """The command cannot be started. `code` is the exit code that a shell would give."""

    def __init__(self, message: str, code: int = NOT_STARTED) -> None:
        self.code = code
        super().__init__(message)


class ChildPipes(NamedTuple):
    """The child's ends of its pipes to the shepherd."""

    #: The shepherd writes one byte to let the command start. If it closes the pipe instead, the command must not start.
    go: int
    #: Standard input. -1: /dev/null.
    input: int
    #: Standard output and standard error in one pipe, so that their order is kept.
    output: int
    #: Receives the error as JSON if the command cannot be started. Closes without data when the command runs.
    error: int


def run_command(
    launch: Launch,
    *,
    mark: str,
    pipes: ChildPipes,
    shepherd: int,
    context: GuardianContext,
    container: ContainerWatch | None = None,
) -> NoReturn:
    """Wait for a byte from the pipe `go`, then replace this process with the command.

    `mark` is the value of MARK_VARIABLE, by which `leftover_processes` recognizes the process. `shepherd` is the pid of
    the parent. With `container`, this process becomes the runner of the container instead.
    """
    try:
        os.setsid()
        if not os.read(pipes.go, 1):
            os._exit(NOT_STARTED)  # the attempt was ended before its start, or the shepherd has exited
        if context.oom_score is not None:
            linux.set_oom_score(context.oom_score)
        set_time_slice(DEFAULT_NS)
        _replace_streams(pipes)
        if container is not None:
            _run_container(launch, mark, container, pipes.error)
        _execute(launch, mark, shepherd)
    except LaunchError as error:
        _report_error(pipes.error, str(error), error.code)
    except Unresolved as error:
        _report_error(pipes.error, str(error), NOT_STARTED)
    except BaseException as error:  # noqa: BLE001 - a forked child must not return into its parent's code
        _report_error(pipes.error, f"cannot start: {error}", NOT_STARTED)
    os._exit(NOT_STARTED)


def _report_error(pipe: int, message: str, code: int) -> None:
    os.write(pipe, json.dumps([message[:REASON_CHARS_MAX], code]).encode())


def _replace_streams(pipes: ChildPipes) -> None:
    os.dup2(os.open(os.devnull, os.O_RDONLY) if pipes.input < 0 else pipes.input, 0)
    os.dup2(pipes.output, 1)
    os.dup2(pipes.output, 2)


def _execute(launch: Launch, mark: str, shepherd: int) -> NoReturn:
    user = _find_user(launch["user"])
    environment = command_environment(launch, mark)
    if launch["user"]:
        _switch_user(launch["user"], user)
    linux.die_with_parent()
    if os.getppid() != shepherd:
        os._exit(NOT_STARTED)  # the shepherd died before `die_with_parent` was called
    change_directory("" if launch["worker"] else launch["cwd"], environment["HOME"])
    _restore_signals()
    argv = program_of(launch)
    try:
        os.execvpe(argv[0], argv, environment)  # noqa: S606 - a shell only if the job asks for one
    except (OSError, ValueError) as error:
        code = NOT_FOUND if isinstance(error, FileNotFoundError) else NOT_STARTED
        what = "cannot start the interpreter of the script: " if "script" in launch else ""
        raise LaunchError(what + explain_exec_error(argv[0], environment["PATH"], error), code) from None


def _run_container(launch: Launch, mark: str, container: ContainerWatch, error_pipe: int) -> NoReturn:
    base = {**base_environment(_inherited(), _find_user("")), MARK_VARIABLE: mark}
    variables = {**resolve(launch["env"], os.environ), **launch["variables"]}
    os._exit(container.become_runner(base, variables, error_pipe))


def program_of(launch: Launch) -> list[str]:
    if "script" in launch and not launch["argv"]:
        return program_for_script_in_memory(launch["script"])
    return launch["argv"] or ["/bin/sh", "-c", launch["shell"]]


def command_environment(launch: Launch, mark: str) -> dict[str, str]:
    """Return the variables of a command. Raises LaunchError or Unresolved."""
    # A class process can start before it has an attempt. So it gets the variables in the job's `env` later, with the
    # attempt.
    entries = {} if launch["worker"] else resolve(launch["env"], os.environ)
    inherited = inherited_variables(launch["environ"]) if "environ" in launch else _inherited()
    base = base_environment(inherited, _find_user(launch["user"]))
    return {**base, **entries, **launch["variables"], MARK_VARIABLE: mark}


@cache
def _inherited() -> dict[str, str]:
    """Return the node's variables that every command gets. Cached: the environment of this process never changes."""
    return inherited_variables(os.environ)


def explain_exit(launch: Launch, status: int | None) -> str:
    """Return why the shell could not start the command's program (exit code 126 or 127).

    Returns "" if the command ended in another way or the cause is unknown. `status` is the wait status from waitpid.
    """
    if not launch["shell"] or status is None or not os.WIFEXITED(status):
        return ""
    if os.WEXITSTATUS(status) not in {NOT_STARTED, NOT_FOUND}:
        return ""
    try:
        environment = base_environment(_inherited(), _find_user(launch["user"]))
    except LaunchError:
        return ""
    environment |= {name: value for name, source, value in launch["env"] if source == "literal"}
    folder = launch["cwd"] or environment["HOME"]
    return explain_shell_failure(launch["shell"], os.WEXITSTATUS(status), folder, environment["PATH"])


def _find_user(name: str) -> pwd.struct_passwd | None:
    try:
        if not name:
            return pwd.getpwuid(os.getuid())
        return pwd.getpwuid(int(name)) if name.isdigit() else pwd.getpwnam(name)
    except KeyError:
        if name:
            raise LaunchError(f"there is no user {name} on this host") from None
        return None


def _switch_user(name: str, user: pwd.struct_passwd | None) -> None:
    assert user is not None
    if user.pw_uid == os.getuid():
        return
    try:
        os.setgroups(os.getgrouplist(user.pw_name, user.pw_gid))
        os.setgid(user.pw_gid)
        os.setuid(user.pw_uid)
    except PermissionError:
        needed = "it must run as root, with CAP_SETUID and CAP_SETGID"
        raise LaunchError(f"cannot become user {name}: the node runs as uid {os.getuid()}; {needed}") from None


def change_directory(cwd: str, home: str) -> None:
    if cwd and not os.path.isabs(cwd):
        raise LaunchError(f"the working directory must be an absolute path; got {cwd}")
    try:
        os.chdir(cwd or home)
    except OSError as error:
        if cwd:
            raise LaunchError(f"cannot enter the working directory {cwd}: {error.strerror}") from None
        os.chdir("/")


def _restore_signals() -> None:
    for signum in IGNORED_SIGNALS:
        signal.signal(signum, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
