"""Each advice of `plan`, `apply` and `job check` works when it is followed afterwards, through the command line.

The advices on owners, renames and the spelling of schedules have tests of their own.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import pytest
from click.testing import Result

from peercron.core.commands.application_jobs import DeclareJob
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.members import OpenSession
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.application_jobs import Timing
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import ManualTrigger
from tests.cli.conftest import Shell
from tests.core.builders import definition, info
from tests.core.worker_builders import digest_of, opening
from tests.http_api.routes.jobs.test_secrets import OLD, use_secrets

#: In a step, this stands for the words of the advice.
IT: Final = "§"
#: What a user types for the placeholders of a command.
PLACEHOLDERS: Final = {"SIZE": "2", "HOST:PORT": "127.0.0.1:9", "FILE": "-", "NAME": "mine", "…": "command true"}
STDIN: Final = "2030-01-01..2030-12-31"
TRIGGER: Final = re.compile(r"^(schedule|every|at|webhook|on|after|queue|interval) ", re.MULTILINE)
TASK: Final = re.compile(r"^(shell|command|script|http|container|class|url|cmd|\[jobs\.http)\b", re.MULTILINE)

#: A command, a whole file, "+" and lines for the end of the last file, (old, new) for its text, or an event.
Step = str | tuple[str, str] | Callable[[Shell], object]


def job(*lines: str, name: str = "bill") -> str:
    """Return a job with these lines. It is not in "default", so an advice that omits the namespace fails."""
    text = "\n".join(lines)
    lacking = 'every = "1h"\n' * (not TRIGGER.search(text)) + 'shell = "true"\n' * (not TASK.search(text))
    return f'[[jobs]]\nname = "{name}"\nnamespace = "ops"\n{lacking}{text}\n'


@dataclass
class Case:
    #: The file that gets the advice, and the words of the advice.
    file: str
    advice: str
    #: How the user follows it.
    then: list[Step]
    #: The effect: keys of the job as `job show` has them.
    has: dict[str, Any] = field(default_factory=dict)
    #: What has happened before.
    given: list[Step] = field(default_factory=list)
    #: Words of a note that only informs, and so is still there in the end.
    stays: str = ""


def do(*commands: Any) -> Callable[[Shell], object]:
    return lambda shell: [shell.node_does(shell.node.do(command)) for command in commands]


def fail_runs(shell: Shell) -> None:
    for run_id in list(shell.node.state.runs):
        shell.node_does(shell.node.finish_attempt(run_id, exit_code=1))


def has_runs(count: int) -> Callable[[Shell], None]:
    def check(shell: Shell) -> None:
        assert len(shell.node.state.runs) == count

    return check


def worker_joins(shell: Shell) -> None:
    do(CreateToken("web", digest_of("web"), (Scope.WORKER,), 0, "web"), opening("w1"))(shell)


def has_cluster_secret(shell: Shell) -> None:
    use_secrets(shell.node, OLD)


def has_old_calendar(shell: Shell) -> None:
    shell.ok("calendar", "set", "open", "-", stdin="2020-01-01")


FIRST: Final = job(name="first")
AFTER: Final = 'after = ["first"]\noverlap = "queue_all"'
ADMIN: Final = "peercron token create ops --scope admin"
WORKER: Final[list[Step]] = [ADMIN, worker_joins]
TEAM: Final[list[Step]] = [
    *WORKER,
    "peercron namespace set ops --workers web",
    "peercron token create ci --scope jobs@ops",
]
ON_WEB: Final = 'workers = ["web"]'
APPLICATION: Final = do(
    DeclareJob(
        Definition("bill", ManualTrigger(), ApplicationTask("app:bill"), namespace="ops", owner="shop"),
        0,
        None,
        Timing.START,
    )
)
PAUSED_BY_IMPORT: Final = do(
    ApplyJobs((definition("bill", namespace="ops", owner="shop"),), paused=(("ops/bill", True),))
)
SECOND_NODE: Final = do(OpenSession(info("n2"), 1))
PER_CUSTOMER: Final = 'lock = "db"\nlock_per = "customer"'
SYNC: Final = "[pools.db]\nsize = 1\n" + job('mode = "parallel"', "sync = true", 'pool = "db"')
CALENDAR: Final = 'calendar = {include = ["open"]}'
URL: Final = "http://127.0.0.1:9/run"
FLOW: Final = job("webhook = true", 'overlap = "queue_all"') + job(
    'after = ["bill"]', 'overlap = "queue_all"', name="send"
)
EMPTY: Final = "jobs = []\n"

NOTES: Final = {
    # These notes are about things that the cluster lacks.
    "no secret": Case(
        job('env = {DSN = {secret = "dsn"}}'), "peercron secret set ops/dsn", [IT], given=[has_cluster_secret]
    ),
    "no worker": Case(
        job('workers = ["web"]'),
        "peercron token create NAME --scope worker --group web",
        [IT, worker_joins],
        given=[ADMIN],
    ),
    "no worker and no token": Case(
        job('workers = ["web"]'),
        "peercron token create NAME --scope admin",
        [IT, "peercron token create hosts --scope worker --group web", worker_joins],
    ),
    "a calendar by hand has ended": Case(
        job(CALENDAR), "peercron calendar set open FILE", [IT], given=[has_old_calendar]
    ),
    "a calendar of the file has ended": Case(
        '[calendars.open]\ndays = ["2020-01-01"]\n' + job(CALENDAR),
        "add days in the job file that declares it",
        [('-01"', '-01", "2030-01-01"')],
    ),
    "a calendar without a slot": Case(
        '[calendars.open]\ndays = ["sat"]\n' + job('schedule = "0 2 * * mon"', CALENDAR),
        "peercron job next ops/bill",
        [IT, ('"0 2 * * mon"', '"0 2 * * sat"')],
    ),
    # Pauses, runs and deletions.
    "a pause by hand": Case(
        job(), "peercron job resume ops/bill", [IT], {"paused": False}, [job(), "peercron job pause ops/bill"]
    ),
    "a pause by hand of a deleted job": Case(
        job(),
        "peercron job resume ops/bill",
        [IT],
        {"paused": False},
        [job(), "peercron job pause ops/bill", EMPTY],
    ),
    "the pause of an import": Case(job(), "paused = false", [f"+{IT}"], {"paused": False}, [PAUSED_BY_IMPORT]),
    "the pause of an import, by hand": Case(
        job(), "peercron job resume ops/bill", [IT], {"paused": False}, [PAUSED_BY_IMPORT]
    ),
    "the task of an application": Case(
        job('application = {function = "app:other"}').replace('every = "1h"\nshell = "true"\n', ""),
        "delete it first",
        ["peercron job rm ops/bill --yes"],
        given=[APPLICATION],
    ),
    "the slots of an absence": Case(
        job(),
        "peercron job backfill",
        [f"{IT} ops/bill --from '2027-01-15 07:00' --to '2027-01-15 07:00'", has_runs(1)],
        given=[job(), EMPTY],
    ),
    "a waiting run": Case(
        job('shell = "new"', "retry = 3"),
        "peercron run cancel",
        [lambda shell: shell.ok("run", "cancel", *shell.node.state.runs), has_runs(0)],
        given=[job("retry = 3"), "peercron job run ops/bill", fail_runs],
    ),
    "an unrepaired flow": Case(
        EMPTY,
        "put the job back into its file, and then: peercron flow retry ops/bill --all",
        [FLOW, "peercron flow retry ops/bill --all", has_runs(1)],
        given=[FLOW, "peercron job run ops/bill --param day=1", fail_runs],
    ),
}

REFUSALS: Final = {
    # Syntax.
    "a bare word": Case(job("timeout = 5m"), 'timeout = "5m"', [("timeout = 5m", IT)], {"timeout": "5m"}),
    "a bare boolean": Case(job("paused = no"), "paused = false", [("paused = no", IT)]),
    "a bare line with #": Case(
        job("shell = curl h/#top"),
        'shell = "…"',
        [("shell = curl h/#top", IT), ("…", "curl h/#top")],
        {"shell": "curl h/#top"},
    ),
    "a key after the braces": Case(
        job(f'http = {{url = "{URL}"}}', "http.send_token = false"),
        "inside its braces",
        [("}\nhttp.send_token = false", ", send_token = false}")],
    ),
    "a bare line": Case(job("shell = ls -l /tmp"), 'shell = "ls -l /tmp"', [("shell = ls -l /tmp", IT)]),
    "a backslash": Case(job(r'shell = "grep \d x"'), "single quotes", [(r'"grep \d x"', r"'grep \d x'")]),
    "typographic quotes": Case(job("shell = “ls”"), "straight quotes", [("“ls”", '"ls"')]),
    # Keys and values.
    "a key of another product": Case(job('interval = "2h"'), "every", [("interval", IT)], {"every": "2h"}),
    "a switch of another product": Case(
        job("suspend = false"), "write paused", [("suspend", "paused")], {"paused": False}
    ),
    "a key for a table": Case(job("retries = 3"), "retry = {max = 3}", [("retries = 3", IT)]),
    "a key for a task": Case(job(f'url = "{URL}"'), 'http = {url = "…"}', [(f'url = "{URL}"', IT), ("…", URL)]),
    "a misspelled key": Case(job('timeuot = "1h"'), "timeout", [("timeuot", IT)]),
    "a misspelled value": Case(job('overlap = "alow"'), "allow", [("alow", IT)]),
    "a key in the head": Case(
        'timeout = "1h"\n' + job(), "[defaults]", [("timeout", f"{IT}\ntimeout")], {"timeout": "1h"}
    ),
    "a task in the head": Case(
        'shell = "ls"\n' + job().replace('shell = "true"', ""), "below [[jobs]]", [job('shell = "ls"')]
    ),
    "a name with a space": Case(job(name="bill it"), "bill-it", [("bill it", IT)]),
    "a command as text": Case(
        job("command = \"cp -a 'my files' b c\""),
        '["cp", "-a", "my files", "b", …]',
        [("\"cp -a 'my files' b c\"", IT), ("…", '"c"')],
        {"command": ["cp", "-a", "my files", "b", "c"]},
    ),
    "a command as text, for the shell": Case(job('command = "ls | wc"'), "shell", [("command", IT)]),
    "a calendar as text": Case(
        job('calendar = "open"'), '{include = ["open"]}', [('"open"', IT)], given=["peercron calendar set open FILE"]
    ),
    "a concurrency as a number": Case(job("concurrency = 2"), "{per_node = 2}", [("= 2", f"= {IT}")]),
    "a list as a param": Case(
        job('params = {db = ["a", "b"]}'), "{choices = […]}", [('["a", "b"]', IT), ("…", '"a", "b"')]
    ),
    "a placeholder in a lock": Case(
        job('lock = "db-{customer}"', 'params = {customer = "a"}', 'overlap = "allow"'),
        'lock = "db" and lock_per = "customer"',
        [('lock = "db-{customer}"', IT), (" and ", "\n")],
    ),
    "a lock for an unset param": Case(
        job(PER_CUSTOMER, 'overlap = "allow"'), "give it a default", ['+params = {customer = "a"}']
    ),
    "a lock for an unset param, required": Case(
        job(PER_CUSTOMER, 'overlap = "allow"'),
        "make it required if the job runs only by hand",
        [('every = "1h"', "params = {customer = {required = true}}")],
    ),
    "a required param with a schedule": Case(
        job("params = {db = {required = true}}"), "set a default instead", [("required = true", 'default = "a"')]
    ),
    "an unexpected character in a pattern": Case(job("params = {db = {pattern = 'a)'}}"), r"\)", [(")", IT)]),
    "chained comparisons": Case(
        job("when = '1 < state(\"n\") < 3'", 'overlap = "queue_all"').replace('every = "1h"\n', ""),
        "a < b and b < c",
        [("< 3", 'and state("n") < 3')],
    ),
    "no codes to retry": Case(
        job("exit_codes = {retry = []}", "retry = 3"),
        "leave out this key and the job's `retry`",
        [("retry = 3", ""), ("retry = []", "")],
    ),
    "blanks before #!": Case(job('script = " #!/bin/sh"'), "remove the blanks", [('" #', '"#')]),
    "a user beside a container": Case(
        job('container = {image = "app"}', 'user = "ann"'), "container.user", [('}\nuser = "ann"', ', user = "ann"}')]
    ),
    "a #! line in shell": Case(job('shell = """\n#!/bin/bash\nls"""'), "script", [("shell", IT)]),
    "a key below a table": Case(
        job("[jobs.params]", 'timeout = "5m"'), "move it above", [("[jobs.params]\n", "")], {"timeout": "5m"}
    ),
    "a key below a table, as meant": Case(
        job("[jobs.params]", 'timeout = "5m"'), '"timeout"', [("timeout", IT)], {"params": {"timeout": "5m"}}
    ),
    "a user of the defaults beside a class": Case(
        '[defaults]\nuser = "ann"\n' + job('class = "app:Bill"'), 'user = ""', [f"+{IT}"]
    ),
    # Keys that do not fit together.
    "exit codes without retry": Case(job("exit_codes = {retry = [75]}"), "retry = 3", [f"+{IT}"]),
    "overlap for items": Case(
        job('queue = "mail"', 'overlap = "forbid"'), "concurrency = {per_job = 1}", [('overlap = "forbid"', IT)]
    ),
    "pause without paused": Case(
        job('pause = {why = "disks"}'), "paused = true", [f"+{IT}"], {"paused": True}, stays="is paused"
    ),
    "a queue with a schedule": Case(job('every = "1h"', 'queue = "mail"'), 'mode = "queue"', [f"+{IT}"]),
    "mode queue without a queue": Case(job('mode = "queue"'), 'queue = "mail"', [f"+{IT}"]),
    "max_failures with quorum": Case(
        job('mode = "parallel"', "max_failures = 1", 'quorum = "any"'), "`quorum` alone", [("max_failures = 1", "")]
    ),
    "workers in mode slice": Case(
        job('workers = ["web"]', 'mode = "slice"', 'slice = "1h"'),
        "mode turns with nodes, and without `slice`",
        [('mode = "slice"', 'mode = "turns"'), ('slice = "1h"', 'nodes = ["w1"]')],
        given=WORKER,
    ),
    "workers in mode contend": Case(
        job('workers = ["web"]', 'mode = "contend"', 'timeout = "1h"'),
        "concurrency.per_job = 1",
        [("contend", "parallel"), f"+{IT}"],
        given=WORKER,
    ),
    "workers with sync": Case(
        job('workers = ["web"]', 'mode = "parallel"', "sync = true", 'timeout = "1h"'),
        "remove sync",
        [("sync = true", "")],
        given=WORKER,
    ),
    "a secret URL of a channel": Case(
        '[channels.chat]\nkind = "slack"\ntarget = "http://127.0.0.1:9/"\n' + job(),
        "file",
        [('target = "http://127.0.0.1:9/"', f'{IT} = "/run/chat"')],
    ),
    # These notes are about things that the cluster has.
    "a barrier, with a larger pool": Case(SYNC, "larger size", [("size = 1", "size = 2")], given=[SECOND_NODE]),
    "a barrier, with fewer parts": Case(SYNC, "count", [f"+{IT} = 1"], given=[SECOND_NODE]),
    "no pool": Case(job('pool = "db"'), "peercron pool set db SIZE", [IT]),
    "no channel": Case(job('notify = {to = ["chat"]}'), "peercron channel set chat …", [IT]),
    "a worker in nodes": Case(job('nodes = ["w1"]'), 'workers = ["web"]', [f"+{IT}"], given=WORKER),
    "an instant that has passed": Case(job("at = 2020-01-01T00:00:00Z"), "done = true", [f"+{IT}"]),
    "no calendar": Case(job(CALENDAR), "peercron calendar set open FILE", [IT]),
    "a pruned job with a step": Case(
        EMPTY,
        "edit or delete ops/bill first",
        ["peercron job rm ops/bill --yes"],
        given=[FIRST + job(AFTER, 'owner = "crm"')],
    ),
    "a job of an application": Case(
        job(), "delete the job first", ["peercron job rm ops/bill --yes"], given=[APPLICATION]
    ),
    "a team's job on the members": Case(job(), ON_WEB, [f"+{IT}"], given=TEAM),
    "a team's lock": Case(
        job(ON_WEB, 'lock = "db"'),
        "ops/db",
        [('"db"', f'"{IT}"')],
        given=[*TEAM, "peercron token create two --scope jobs@ops --scope read@lab"],
    ),
    "a team's own pool": Case(
        job(ON_WEB, 'pool = "db"'), "ops.NAME", [('"db"', '"ops.db"'), "peercron pool set ops.db 1"], given=TEAM
    ),
    "a shared pool for a team": Case(
        job(ON_WEB, 'pool = "db"'),
        "peercron namespace set ops --pool …",
        ["peercron namespace set ops --pool db"],
        given=[*TEAM, "peercron pool set db 1"],
    ),
    "a second channel for a team": Case(
        job(ON_WEB, 'notify = {to = ["a", "b"]}'),
        "peercron namespace set ops --channel a --channel …",
        ["peercron namespace set ops --channel a --channel b"],
        given=[*TEAM, "peercron channel set a …", "peercron channel set b …", "peercron namespace set ops --channel a"],
    ),
    "a team's webhook secret": Case(
        job(ON_WEB, "webhook = true", 'overlap = "allow"', 'webhook_secret = {env = "A"}'),
        '{secret = "NAME"}',
        [('{env = "A"}', IT), "peercron secret set ops/NAME"],
        given=[has_cluster_secret, *TEAM],
    ),
    "the way out of mode slice": Case(
        job(),
        "delete the job and create it under a new name",
        [job(name="bill2")],
        given=[job('mode = "slice"', 'slice = "1h"')],
    ),
}


@dataclass
class Repository:
    """One file of jobs, whose commits are applied with --prune."""

    shell: Shell
    path: Path
    text: str = ""
    commits: int = 0
    #: The first token enters the commands. A later one with the scope jobs sends the files.
    admin: str = ""
    author: str = ""

    def send(self, *command: str) -> Result:
        """Send the file. Each commit changes each job, because an unchanged one does not get all its notes."""
        self.commits += 1
        text = self.text.replace('namespace = "ops"', f'namespace = "ops"\ndescription = "{self.commits}"')
        self.path.write_text(f'owner = "shop"\n{text}')
        return self.shell(*command, "--prune", "-f", str(self.path), PEERCRON_TOKEN=self.author or self.admin)

    def take(self, step: Step, advice: str = "") -> None:
        if callable(step):
            step(self.shell)
        elif isinstance(step, tuple):
            assert step[0] in self.text
            self.text = self.text.replace(step[0], step[1].replace(IT, advice))
        elif (text := step.replace(IT, advice)).startswith("peercron "):
            words = shlex.split(" ".join(PLACEHOLDERS.get(word, word) for word in text.split(" ")))
            output = self.shell.ok(*words[1:], stdin=STDIN, PEERCRON_TOKEN=self.admin).strip()
            if words[1:3] == ["token", "create"]:
                self.admin, self.author = self.admin or output, output if "jobs@ops" in words else self.author
        elif text.startswith("+"):
            self.text += f"{text[1:]}\n"
        else:
            self.text = text
            self.apply()

    def apply(self) -> str:
        result = self.send("apply")
        assert result.exit_code == 0, result.output
        return result.output


@pytest.mark.parametrize("name", [*NOTES, *REFUSALS])
def test_an_advice_works_when_it_is_followed_afterwards(shell: Shell, tmp_path: Path, name: str) -> None:
    case, repository = (NOTES | REFUSALS)[name], Repository(shell, tmp_path / "jobs.toml")
    for step in case.given:
        repository.take(step)
    repository.text = case.file
    for command in ("plan", "apply"):
        result = repository.send(command)
        assert bool(result.exit_code) == (name in REFUSALS), result.output
        said = " ".join(result.output.split())
        assert case.advice in said.partition("note: " if name in NOTES else ": ")[2], result.output
    checked = shell("job", "check", str(repository.path))
    assert not checked.exit_code or case.advice in " ".join(checked.output.split()), checked.output
    for step in case.then:
        repository.take(step, case.advice)
    notes = [line for line in repository.apply().splitlines() if "note: " in line]
    assert [note for note in notes if not case.stays or case.stays not in note] == []
    shell.ok("job", "check", str(repository.path))
    shown = shell.json("job", "show", "ops/bill") if case.has else {}
    assert {key: shown.get(key) for key in case.has} == case.has
