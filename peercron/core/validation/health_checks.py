"""Validation of health checks, and of triggers that probe something."""

from __future__ import annotations

from peercron.core.limits import (
    ARGUMENT_BYTES_MAX,
    CHECK_INTERVAL_MS_MAX,
    CHECK_INTERVAL_MS_MIN,
    CHECK_STREAK_MAX,
    CHECKS_PER_JOB_MAX,
    MEMBERS_MAX,
    NAME_LENGTH_MAX,
    PATH_LENGTH_MAX,
    URL_LENGTH_MAX,
)
from peercron.core.model.health_checks import (
    TRIGGER_CHECK,
    Check,
    CommandProbe,
    EndpointProbe,
    FileProbe,
    Probe,
    ProcessProbe,
    UrlProbe,
)
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.names import is_valid_name
from peercron.core.portable_text import is_printable
from peercron.core.reasons import coded

PORT_MAX = 65_535


def flaw_of_checks(checks: tuple[Check, ...], level: int) -> str:
    """Return the first problem with the checks of a job as a reason code, or an empty text."""
    if len(checks) > CHECKS_PER_JOB_MAX:
        return coded("too_many_checks", len(checks), CHECKS_PER_JOB_MAX)
    if len({check.name for check in checks}) < len(checks):
        return coded("repeated_check_name")
    return next(filter(None, (_flaw_of_check(check, f"checks[{n}]", level) for n, check in enumerate(checks))), "")


def flaw_of_trigger(trigger: ProbeTrigger, level: int) -> str:
    """Return the first problem with a probe trigger as a reason code, or an empty text."""
    check, probe = trigger.check, trigger.check.probe
    if (
        check.name != TRIGGER_CHECK
        or check.observers
        or check.by_peers
        or isinstance(probe, ProcessProbe | CommandProbe)
    ):
        return coded("invalid_probe_trigger")
    return _flaw_of_timing(check, "on") or _flaw_of_probe(probe, "on", level, http="http", endpoint="tcp")


def _flaw_of_check(check: Check, key: str, level: int) -> str:
    if not is_valid_name(check.name):
        return coded("invalid_check_name", f"{key}.name", NAME_LENGTH_MAX)
    if isinstance(check.probe, FileProbe):
        return coded("invalid_check_kind", f"{key}.process")
    if flaw := _flaw_of_timing(check, key):
        return flaw
    if not 0 <= check.observers <= MEMBERS_MAX:
        return coded("observers_range", f"{key}.observers", MEMBERS_MAX)
    if check.observers and not check.by_peers:
        return coded("observers_without_port", f"{key}.observers")
    return _flaw_of_probe(check.probe, key, level, http="service.http", endpoint="endpoint")


def _flaw_of_timing(check: Check, key: str) -> str:
    for name, value_ms in (("interval", check.interval_ms), ("timeout", check.timeout_ms)):
        if not CHECK_INTERVAL_MS_MIN <= value_ms <= CHECK_INTERVAL_MS_MAX:
            return coded("ms_range", f"{key}.{name}", CHECK_INTERVAL_MS_MIN, CHECK_INTERVAL_MS_MAX)
    for name, streak in (("rise", check.rise), ("fall", check.fall)):
        if not 1 <= streak <= CHECK_STREAK_MAX:
            return coded("results_in_a_row", f"{key}.{name}", 1, CHECK_STREAK_MAX)
    return ""


def _flaw_of_probe(probe: Probe, key: str, level: int, *, http: str, endpoint: str) -> str:
    """Return the first problem with a probe as a reason code, or an empty text.

    The reason names the invalid key of jobs.toml: `{key}.{http}` for a URL probe, or `{key}.{endpoint}` for a port
    probe. `key` is the name of the probe's table.
    """
    match probe:
        case ProcessProbe(pid_file, name):
            return _flaw_of_process(pid_file, name, f"{key}.process", level)
        case CommandProbe(argv):
            size = sum(len(word.encode()) for word in argv)
            if not argv or not argv[0] or any("\0" in word for word in argv) or size > ARGUMENT_BYTES_MAX:
                return coded("invalid_check_command", f"{key}.service.command", ARGUMENT_BYTES_MAX)
        case UrlProbe():
            return _flaw_of_url(probe, f"{key}.{http}", level)
        case EndpointProbe(host, port):
            if not 0 < port <= PORT_MAX or not _is_printable(host, URL_LENGTH_MAX, level):
                return coded("invalid_endpoint", f"{key}.{endpoint}", PORT_MAX)
        case FileProbe(path):
            if not path.startswith("/") or not _is_printable(path, URL_LENGTH_MAX, level):
                return coded("not_an_absolute_path", f"{key}.file")
    return ""


def _flaw_of_process(pid_file: str, name: str, key: str, level: int) -> str:
    if bool(pid_file) == bool(name):
        return coded("one_process", key)
    if pid_file and not (pid_file.startswith("/") and _is_printable(pid_file, URL_LENGTH_MAX, level)):
        return coded("not_an_absolute_path", f"{key}.pid_file")
    is_name = _is_printable(name, NAME_LENGTH_MAX, level) and "/" not in name
    return "" if is_name else coded("process_name_is_a_path", f"{key}.name")


def _flaw_of_url(probe: UrlProbe, key: str, level: int) -> str:
    url, expect_status = probe.url, probe.expect_status
    if not url.startswith(("http://", "https://")) or not _is_printable(url, URL_LENGTH_MAX, level):
        return coded("invalid_url", f"{key}.url", URL_LENGTH_MAX)
    if len(expect_status) > 500 or not all(100 <= status <= 599 for status in expect_status):
        return coded("invalid_http_statuses", f"{key}.expect")
    if probe.ca and not (probe.ca.startswith("/") and _is_printable(probe.ca, PATH_LENGTH_MAX, level)):
        return coded("not_an_absolute_path", f"{key}.ca")
    return ""


def _is_printable(text: str, length_max: int, level: int) -> bool:
    return len(text) <= length_max and is_printable(text, level)
