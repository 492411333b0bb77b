"""Applies the jobs of a crontab: shows the changes, makes them, and says how to disable the lines in cron."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import PurePath
from typing import TYPE_CHECKING, Any

from peercron.cli.jobs.commands import all_jobs
from peercron.cli.jobs.crontab.read import CrontabFile
from peercron.cli.jobs.jobs_toml import apply_changes, plan_changes
from peercron.cli.options import Options, confirm
from peercron.cli.output import Row, print_line, print_message, print_rows, short_name
from peercron.core import rules
from peercron.errors import ConfigError, Problem
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.cli.jobs.crontab.reimport import Adoption
    from peercron.formats.api.jobs import JobView
    from peercron.formats.api.jobs_toml import Change

#: A message names at most this many hosts.
HOSTS_NAMED = 5
_SIGNS = {"create": "+", "update": "~", "delete": "-"}


@dataclass(frozen=True, slots=True)
class Import:
    """One import of a crontab into the cluster."""

    options: Options
    crontab: CrontabFile
    #: The argument FILE, as the user typed it.
    file: str
    owner: str
    host_is_given: bool
    #: Whether the jobs that this import creates start out paused.
    paused: bool

    def run(self, *, dry_run: bool, prune: bool, yes: bool) -> None:
        """Show the changes, and apply them unless `dry_run` is set.

        Asks the user before it deletes jobs or takes over jobs of another owner.
        """
        from peercron.cli.jobs.crontab.reimport import adopt, key_of

        existing = all_jobs(self.options)
        if not self.host_is_given:
            self._check_nodes(existing)
        adoption = adopt(self.crontab.report.jobs, existing, self.crontab.source, self.owner)
        present = {row["key"] for row in existing}
        created = [key_of(job) for job in adoption.jobs if key_of(job) not in present]
        jobs = [job | {"paused": True} if self.paused and key_of(job) in created else job for job in adoption.jobs]
        self._say_what_stays(adoption, prune=prune)
        if not jobs and not (prune and adoption.gone):
            print_message(self.options, "Nothing to do.")
            self._print_for_programs([])
            return
        if created and adoption.other_hosts and not self.host_is_given:
            self._warn_of_other_hosts(adoption.other_hosts)
        node = self.options.connection().request("GET", "/v1/status").json
        if node.get("level", 1) not in rules.KEEP_BACKGROUND:
            _warn_of_background(jobs)
            jobs = [{key: value for key, value in job.items() if key != "background"} for job in jobs]
        document = {"version": 1, "owner": self.owner, "jobs": jobs}
        # If a line was removed from the crontab, the import deletes its job. But a crontab without any job may have
        # been emptied by mistake. In that case the jobs of earlier imports are deleted only with --prune.
        prune = prune or bool(jobs)
        changes = plan_changes(self.options, document, prune=prune)
        self._print_changes(changes, adoption)
        _warn_of_missing_hosts(changes)
        if dry_run:
            print_message(self.options, f"would change: {_count(changes)}")
            self._print_for_programs(changes)
            return
        if adoption.taken_over or adoption.gone:
            deleted = f"delete {counted(len(adoption.gone), 'job')}" if adoption.gone else ""
            taken = f"take over {counted(len(adoption.taken_over), 'job')}" if adoption.taken_over else ""
            confirm(f"{' and '.join(filter(None, (deleted, taken)))}?", yes=yes)
        answer = apply_changes(self.options, document, prune=prune)
        self._print_for_programs(answer["changes"])
        print_message(self.options, f"{counted(len(jobs), 'job')} of {self.file}, {answer['changed']} changed")
        self._say_who_runs_them(jobs, node)
        self._say_how_to_stop_cron(created)

    def _warn_of_other_hosts(self, hosts: Sequence[str]) -> None:
        from peercron.cli.jobs.crontab.reimport import hosts_in_words

        named = [hosts_in_words(host) for host in hosts]
        more = f" and {len(named) - HOSTS_NAMED} more" if len(named) > HOSTS_NAMED else ""
        where = f"{'host ' * (named[0] == hosts[0])}{', '.join(named[:HOSTS_NAMED])}{more}"
        if self.crontab.source.is_of_all or named != list(hosts):
            advice = "They stay, so a line may run twice on a host. Delete those that you no longer need."
        else:
            advice = "If this host was renamed, use --host OLD_NAME, so that its jobs do not run twice."
        print_message(self.options, f"The cluster has jobs from the same file on {where}. {advice}")

    def _print_for_programs(self, changes: Sequence[Change]) -> None:
        """Print the changes as `peercron apply` does, if the output format is one for programs."""
        if self.options.output not in ("table", "wide"):
            print_rows(self.options, changes, (), name="job")

    def _check_nodes(self, existing: Sequence[JobView]) -> None:
        """Raise ConfigError if this import and the previous one both use --node, but have no node in common.

        The file may then come from another host, and its import would replace the jobs of the previous host.
        """
        nodes = {node for job in self.crontab.report.jobs for node in job.get("nodes", ())}
        rows = [row for row in existing if row.get("owner") == self.owner and row.get("nodes")]
        others = {node for row in rows for node in row["nodes"]}
        if nodes and others and not nodes & others:
            last = f"the last import had --node {', '.join(sorted(others))}, not {', '.join(sorted(nodes))}"
            reason = f"{last}, so this file may be from another host"
            raise ConfigError([Problem("--host", f"{reason}; name the host that it comes from")])

    def _say_what_stays(self, adoption: Adoption, *, prune: bool) -> None:
        if adoption.gone and not adoption.jobs and not prune:
            names = ", ".join(map(short_name, adoption.gone))
            print_message(self.options, f"{self.file} has no jobs. These jobs of earlier imports stay: {names}")
            print_message(self.options, "To delete these jobs, add --prune.")
        if adoption.left_alone:
            command = shlex.join(["peercron", "job", "rm", *map(short_name, adoption.left_alone)])
            message = (
                f"An earlier import of a file with this name created {counted(len(adoption.left_alone), 'other job')}"
            )
            print_message(self.options, f"{message}. They stay, because they may belong to another host or user.")
            print_message(self.options, f"If you no longer need these jobs, delete them: {command}")

    def _print_changes(self, changes: Sequence[Change], adoption: Adoption) -> None:
        if not self.options.for_people:
            return
        jobs = {job["name"]: job for job in adoption.jobs}
        for change in changes:
            key, action = change["job"], change["action"]
            if action not in _SIGNS:
                continue
            old_owner = adoption.taken_over.get(key)
            fields = ", ".join(name for name in change.get("fields", ()) if name != "owner")
            what = "take over" + f" from {old_owner}" * bool(old_owner) if old_owner is not None else action
            job = jobs.get(key.partition("/")[2], {})
            detail = f": {fields}" if fields else f": {_summary(job)}" if action == "create" else ""
            print_line(f"{_SIGNS[action]} {short_name(key)}  {what}{detail}")

    def _say_who_runs_them(self, jobs: Sequence[dict[str, Any]], node: Row) -> None:
        """Warn if the user of the jobs is unknown, or if jobs have a user that the node cannot switch to.

        `node` is the status of one node. The other nodes are not checked.
        """
        if any(job.get("workers") for job in jobs):
            if users := sorted({job["user"] for job in jobs if job.get("user")}):
                print_message(
                    self.options,
                    f"Jobs with the user {' or '.join(users)} need workers that run as that user, or as root.",
                )
            return
        runs_as = node.get("runs_as")
        if not runs_as:  # a node of an older release
            return
        if self.crontab.user_is_unknown and jobs:
            message = f"The jobs run as {runs_as}, the user of node {node['node']}. To choose another user: --user NAME"
            print_message(self.options, message)
        others = sorted({job["user"] for job in jobs if job.get("user", runs_as) != runs_as})
        if others and runs_as != "root":
            reason = f"Node {node['node']} runs as {runs_as}, so jobs with the user {' or '.join(others)} fail there"
            print_message(
                self.options,
                f"{reason}. Start the nodes as root, or remove `user` from the jobs.",
            )

    def _say_how_to_stop_cron(self, created: Sequence[str]) -> None:
        from peercron.cli.jobs.crontab.disabling_command import disabling_command
        from peercron.cli.jobs.crontab.reimport import hosts_in_words

        report, source = self.crontab.report, self.crontab.source
        if not created:
            return
        lines = [line.number for line in report.lines if line.job]
        path = PurePath(source.path)
        command = disabling_command(
            path,
            self.crontab.kind,
            user=source.user,
            lines=lines,
            all_lines=not report.cannot,
            header_lines=report.header_lines,
        )
        end = f"there with: {command}" if command else "in the crontab that this file was copied from"
        hosts = hosts_in_words(source.host)
        print_message(self.options, f"cron on {hosts} may still run the same lines. If so, disable them {end}")
        if self.paused:
            resume = shlex.join(["peercron", "job", "resume", *map(short_name, created)])
            message = "The new jobs are paused. When cron no longer runs their lines, resume them"
            print_message(self.options, f"{message}: {resume}")


def _warn_of_missing_hosts(changes: Sequence[Change]) -> None:
    """Warn on stderr if --node or --workers names what the cluster lacks. Without cron, the lines would run nowhere."""
    for note in dict.fromkeys(note for change in changes for note in change.get("notes", ())):
        if note.startswith(("nodes:", "workers:")):
            print_line(f"warning: {note}", err=True)


def _warn_of_background(jobs: Sequence[dict[str, Any]]) -> None:
    """Warn on stderr, whatever the output format, that these jobs are imported without `background = "keep"`."""
    names = ", ".join(job["name"] for job in jobs if job.get("background") == "keep")
    if names:
        what = f'background = "keep" is left out of {names}: it needs peercron 0.3.0 or newer on all members'
        print_line(f"warning: {what}; upgrade them, then import the file again", err=True)
        print_line("Until then, processes that a run leaves in the background are killed when it ends.", err=True)


def _summary(job: dict[str, Any]) -> str:
    from peercron.core.schedule.in_words import cron_in_words

    user = f", as {job['user']}" if job.get("user") else ""
    return f"{cron_in_words(job['schedule'])} ({job.get('timezone', 'UTC')}){user}"


def _count(changes: Sequence[Change]) -> str:
    return counted(sum(change["action"] in _SIGNS for change in changes), "job")
