"""Reads and renders the health checks of a job. Triggers with a probe use some of these functions, too."""

from __future__ import annotations

from typing import Any, Final

from peercron.core import limits
from peercron.core.model.health_checks import (
    CHECK_FALL,
    CHECK_INTERVAL_MS,
    CHECK_RISE,
    CHECK_TIMEOUT_MS,
    Check,
    CommandProbe,
    EndpointProbe,
    FileProbe,
    Probe,
    ProcessProbe,
    UrlProbe,
)
from peercron.formats.jobspec.inner_tables import CheckTable, CheckUrlTable, ProcessTable, ServiceTable
from peercron.formats.jobspec.problems import AddProblem, duration_ms, exactly_one_of
from peercron.formats.jobspec.task_kinds import read_statuses
from peercron.system.net.address import join_address, split_address
from peercron.units import format_duration

_PROBES: Final = ("process", "service", "endpoint")
#: Replaces an invalid probe, so that the rest of the job can be checked.
_PLACEHOLDER: Final = ProcessProbe(name="x")


def read_checks(tables: tuple[CheckTable, ...], add_problem: AddProblem) -> tuple[Check, ...]:
    return tuple([_check(table, f"checks[{n}]", add_problem) for n, table in enumerate(tables)])


def render_check(check: Check) -> dict[str, Any]:
    """Return a check as a table. Keys with their default value are left out."""
    table = {"name": check.name} | _render_probe(check.probe)
    for key, value_ms, default_ms in (
        ("interval", check.interval_ms, CHECK_INTERVAL_MS),
        ("timeout", check.timeout_ms, CHECK_TIMEOUT_MS),
    ):
        if value_ms != default_ms:
            table[key] = format_duration(value_ms)
    for key, value, default in (
        ("rise", check.rise, CHECK_RISE),
        ("fall", check.fall, CHECK_FALL),
        ("observers", check.observers, 0),
    ):
        if value != default:
            table[key] = value
    return table


def probe_duration_ms(key: str, text: str | None, default_ms: int, add_problem: AddProblem) -> int:
    """Return the interval or the timeout of a probe, in ms."""
    low, high = limits.CHECK_INTERVAL_MS_MIN, limits.CHECK_INTERVAL_MS_MAX
    return default_ms if text is None else duration_ms(key, text, add_problem, min_ms=low, max_ms=high)


def read_url_probe(table: CheckUrlTable, path: str, add_problem: AddProblem) -> UrlProbe:
    return UrlProbe(table.url, read_statuses(table.expect, add_problem, f"{path}.expect"), table.ca)


def render_url_probe(probe: UrlProbe) -> dict[str, Any]:
    expect = {"expect": list(probe.expect_status)} if probe.expect_status else {}
    return {"url": probe.url} | expect | ({"ca": probe.ca} if probe.ca else {})


def _check(table: CheckTable, path: str, add_problem: AddProblem) -> Check:
    return Check(
        table.name,
        _probe(table, path, add_problem),
        interval_ms=probe_duration_ms(f"{path}.interval", table.interval, CHECK_INTERVAL_MS, add_problem),
        timeout_ms=probe_duration_ms(f"{path}.timeout", table.timeout, CHECK_TIMEOUT_MS, add_problem),
        rise=table.rise,
        fall=table.fall,
        observers=table.observers,
    )


def _probe(table: CheckTable, path: str, add_problem: AddProblem) -> Probe:
    given = [key for key in _PROBES if getattr(table, key) is not None]
    if len(given) != 1:
        add_problem(f"{path}.{given[1] if given else 'process'}", exactly_one_of(_PROBES, given))
        return _PLACEHOLDER
    if table.process is not None:
        return _process(table.process, f"{path}.process", add_problem)
    if table.service is not None:
        return _service(table.service, f"{path}.service", add_problem)
    return _endpoint(table.endpoint or "", f"{path}.endpoint", add_problem)


def _process(table: ProcessTable, path: str, add_problem: AddProblem) -> Probe:
    if bool(table.pid_file) == bool(table.name):
        add_problem(path, 'give exactly one of pid_file = "/run/x.pid" and name = "x"')
        return _PLACEHOLDER
    return ProcessProbe(table.pid_file or "", table.name or "")


def _service(table: ServiceTable, path: str, add_problem: AddProblem) -> Probe:
    if (table.command is None) == (table.http is None):
        add_problem(path, 'give exactly one of command = ["pg_isready"] and http = {url = …}')
        return _PLACEHOLDER
    if table.http is not None:
        return read_url_probe(table.http, f"{path}.http", add_problem)
    return CommandProbe(table.command or ())


def _endpoint(text: str, path: str, add_problem: AddProblem) -> Probe:
    """Read "host:port", or ":port" for a port of the node itself."""
    try:
        host, port = split_address(f"node{text}" if text.startswith(":") else text)
    except ValueError as error:
        add_problem(path, f"must be host:port, or :port for the node itself ({error})")
        return _PLACEHOLDER
    return EndpointProbe("" if text.startswith(":") else host, port)


def _render_probe(probe: Probe) -> dict[str, Any]:
    match probe:
        case ProcessProbe(pid_file, name):
            return {"process": {"pid_file": pid_file} if pid_file else {"name": name}}
        case CommandProbe(argv):
            return {"service": {"command": list(argv)}}
        case UrlProbe():
            return {"service": {"http": render_url_probe(probe)}}
        case EndpointProbe(host, port):
            return {"endpoint": join_address(host, port)}
        case FileProbe():
            raise AssertionError("only triggers have a file probe")
