"""Turns a forked child of the shepherd into the command.

The order of the steps matters: secrets are read with the node's permissions, and everything after that is done as the
job's user. Without `cwd` a command starts in its user's home directory, as under cron, or in / if there is none.
"""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from typing import NamedTuple, NoReturn

from peercron.execution.attempt_records import MARK_VARIABLE
from peercron.execution.constants import REASON_CHARS_MAX
from peercron.execution.containers.watch import ContainerWatch
from peercron.execution.cpu_time_slice import DEFAULT_NS, set_time_slice
from peercron.execution.guardian.protocol import Launch
from peercron.execution.job_users.stand_in import KeeperLink
from peercron.execution.shepherd.crontab_lines import line_environment, set_limits
from peercron.execution.shepherd.environment import base_environment, inherited_variables, resolve
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.launch_errors import NOT_FOUND, NOT_STARTED, LaunchError
from peercron.execution.shepherd.scripts import program_for_script_in_memory, script_variables
from peercron.execution.shepherd.users import find_user, switch_user
from peercron.system import linux
from peercron.system.host.exec_errors import explain_exec_error, explain_shell_failure
from peercron.system.host.references import Unresolved
from peercron.system.shell.redirections import with_bash

#: The command starts with the default handling of these signals, even if this process ignores them.
IGNORED_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGPIPE, signal.SIGXFSZ)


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
    #: Standard error alone. -1: it goes to `output`.
    error_output: int = -1


def run_command(
    launch: Launch,
    *,
    mark: str,
    pipes: ChildPipes,
    shepherd: int,
    context: GuardianContext,
    container: ContainerWatch | None = None,
    keeper: KeeperLink | None = None,
) -> NoReturn:
    """Wait for a byte from the pipe `go`, then replace this process with the command.

    `mark` is the value of MARK_VARIABLE, by which `leftover_processes` recognizes the process. `shepherd` is the pid of
    the parent. With `container`, this process becomes the runner of the container instead; with `keeper`, a stand-in.
    """
    with as_child(pipes):
        if context.oom_score is not None:
            linux.set_oom_score(context.oom_score)
        set_time_slice(DEFAULT_NS)
        if container is not None:
            _run_container(launch, mark, container, pipes.error)
        if keeper is not None:
            _die_with(shepherd)
            launch["variables"] |= {MARK_VARIABLE: mark}
            keeper.become_stand_in(launch, _inherited_by(launch), pipes.error)
        environment = command_environment(launch, mark)
        if launch["user"]:
            switch_user(launch["user"])
        execute(launch, environment, shepherd)


@contextmanager
def as_child(pipes: ChildPipes) -> Iterator[None]:
    """Wait for the pipe `go`, and take the streams. If the body does not replace this process, report why, and exit."""
    try:
        os.setsid()
        if not os.read(pipes.go, 1):
            os._exit(NOT_STARTED)  # the attempt was ended before its start, or the shepherd has exited
        _replace_streams(pipes)
        yield
    except LaunchError as error:
        _report_error(pipes.error, str(error), error.code)
    except Unresolved as error:
        _report_error(pipes.error, str(error), NOT_STARTED)
    except BaseException as error:  # noqa: BLE001 - a forked child must not return into its parent's code
        _report_error(pipes.error, f"cannot start: {error}", NOT_STARTED)
    finally:
        os._exit(NOT_STARTED)


def _report_error(pipe: int, message: str, code: int) -> None:
    os.write(pipe, json.dumps([message[:REASON_CHARS_MAX], code]).encode())


def _replace_streams(pipes: ChildPipes) -> None:
    os.dup2(os.open(os.devnull, os.O_RDONLY) if pipes.input < 0 else pipes.input, 0)
    os.dup2(pipes.output, 1)
    os.dup2(pipes.output if pipes.error_output < 0 else pipes.error_output, 2)


def _die_with(parent: int) -> None:
    linux.die_with_parent()
    if os.getppid() != parent:
        os._exit(NOT_STARTED)  # the parent died before `die_with_parent` was called


def execute(launch: Launch, environment: dict[str, str], parent: int) -> NoReturn:
    """Replace this process with the command. It must have the command's user already. Raises LaunchError."""
    _die_with(parent)
    change_directory("" if launch["worker"] else launch["cwd"], environment["HOME"])
    _restore_signals()
    argv = program_of(launch)
    if launch.get("crontab"):
        set_limits(launch)
    try:
        os.execvpe(argv[0], argv, environment)  # noqa: S606 - a shell only if the job asks for one
    except (OSError, ValueError) as error:
        code = NOT_FOUND if isinstance(error, FileNotFoundError) else NOT_STARTED
        what = "cannot start the interpreter of the script: " if "script" in launch else ""
        raise LaunchError(what + explain_exec_error(argv[0], environment["PATH"], error), code) from None


def _run_container(launch: Launch, mark: str, container: ContainerWatch, error_pipe: int) -> NoReturn:
    base = {**base_environment(inherited_from_node(), find_user("")), MARK_VARIABLE: mark}
    variables = {**resolve(launch["env"], os.environ), **launch["variables"]}
    os._exit(container.become_runner(base, variables, error_pipe))


def program_of(launch: Launch) -> list[str]:
    if "script" in launch and not launch["argv"]:
        return program_for_script_in_memory(launch["script"], name=launch.get("script_name", "script"))
    argv = launch["argv"] or ["/bin/sh", "-c", launch["shell"]]
    return with_bash(argv, *argv)


def command_environment(launch: Launch, mark: str) -> dict[str, str]:
    """Return the variables of a command. Raises LaunchError or Unresolved."""
    # A class process can start before it has an attempt. So it gets the variables in the job's `env` later, with the
    # attempt.
    entries = {} if launch["worker"] else resolve(launch["env"], os.environ)
    return {**_base_of(launch), **script_variables(launch), **entries, **launch["variables"], MARK_VARIABLE: mark}


def _base_of(launch: Launch) -> dict[str, str]:
    inherited, user = _inherited_by(launch), find_user(launch["user"])
    return line_environment(launch, user, inherited, {}) if launch.get("crontab") else base_environment(inherited, user)


def _inherited_by(launch: Launch) -> dict[str, str]:
    return inherited_variables(launch["environ"]) if "environ" in launch else inherited_from_node()


@cache
def inherited_from_node() -> dict[str, str]:
    """Return the node's variables that every command gets. Cached: the environment of this process never changes."""
    return inherited_variables(os.environ)


def explain_exit(launch: Launch, status: int | None, base: Mapping[str, str] | None = None) -> str:
    """Return why the shell could not start the command's program (exit code 126 or 127).

    Returns "" if the command ended in another way or the cause is unknown. `status` is the wait status from waitpid.
    `base` has the variables that the job's own ones override, if they are not those of this process.
    """
    if not launch["shell"] or status is None or not os.WIFEXITED(status):
        return ""
    if os.WEXITSTATUS(status) not in {NOT_STARTED, NOT_FOUND}:
        return ""
    try:
        environment = dict(base or _base_of(launch))
    except LaunchError:
        return ""
    environment |= {name: value for name, source, value in launch["env"] if source == "literal"}
    folder = launch["cwd"] or environment["HOME"]
    return explain_shell_failure(launch["shell"], os.WEXITSTATUS(status), folder, environment["PATH"])


def exit_failure(status: int | None, cause: str) -> tuple[str, int] | None:
    """Return the reason and the exit code of a command that has exited for this cause. None: the cause is empty."""
    if not cause:
        return None
    code = os.waitstatus_to_exitcode(status or 0)
    return f"exit code {code}: {cause}", code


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
