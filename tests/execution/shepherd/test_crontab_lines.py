"""A line of a crontab gets the settings of cron and of its job, and those of its node only if the job says so."""

from __future__ import annotations

import os
import pwd
import resource

import pytest

from peercron.errors import ConfigError
from peercron.execution.shepherd import crontab_lines
from peercron.formats.jobspec.parse import read_job
from peercron.system.host import pam_files

ANN = pwd.struct_passwd(("ann", "x", 1000, 1000, "", "/home/ann", "/bin/bash"))
OF_CRON = {"PATH": "/usr/bin:/bin", "HOME": "/home/ann", "LOGNAME": "ann", "SHELL": "/bin/sh"}


@pytest.fixture(autouse=True)
def host(tmp_path, monkeypatch):
    monkeypatch.setattr(pam_files, "ROOT", str(tmp_path))
    (tmp_path / "etc/pam.d").mkdir(parents=True)
    (tmp_path / "etc/pam.d/cron").write_text("session required pam_env.so\nsession optional pam_umask.so umask=077\n")
    (tmp_path / "etc/environment").write_text("OF_HOST=1\n")


def launch(shell="true", limits=""):
    return {"shell": shell, "argv": [], "cron_settings": limits}


def test_only_the_variables_of_a_session_come_from_the_host_that_takes_over():
    node, session = {"PATH": "/opt", "LANG": "C", "TZ": "Asia/Tokyo"}, {"XDG_RUNTIME_DIR": "/run/user/1000"}
    variables = crontab_lines.line_environment(launch(), ANN, node, session | {"OF_HOST": "1"})
    assert variables == OF_CRON | session | {"TZ": "UTC"}


def test_a_host_that_is_asked_gives_its_own_variables_and_time_zone():
    assert crontab_lines.line_environment(launch(limits="host"), ANN, {}, {}) == OF_CRON | {"OF_HOST": "1"}


@pytest.mark.parametrize(("line", "finds"), [("peercron state get a", True), ("backup", False)])
def test_a_line_that_names_peercron_finds_it(tmp_path, line, finds):
    (tmp_path / "peercron").touch()
    path = crontab_lines.line_environment(launch(line), ANN, {"PATH": f"/none:{tmp_path}"}, {})["PATH"]
    assert path == "/usr/bin:/bin" + f":{tmp_path}" * finds


@pytest.mark.parametrize(
    ("given", "umask", "files", "core"),
    [
        (launch(), 0o022, (1024, 5000), (0, -1)),
        (launch(limits="host"), 0o077, (1024, 5000), (0, -1)),
        (launch(limits="umask=027 nofile=300:400 core=unlimited"), 0o027, (300, 400), (-1, -1)),
        (launch(limits="nofile=:400 core=9:"), 0o022, (400, 400), (9, -1)),
        (launch(limits="nofile=unlimited priority=-5"), 0o022, (5000, 5000), (0, -1)),
    ],
)
def test_the_limits_are_those_of_the_job_up_to_the_hard_ones_of_the_host(monkeypatch, given, umask, files, core):
    limits, masks = {resource.RLIMIT_NOFILE: (2000, 5000), resource.RLIMIT_CORE: (7, -1)}, []

    def setrlimit(kind, limit):
        if kind == resource.RLIMIT_NOFILE and not 0 <= limit[0] <= limit[1] <= limits[kind][1]:
            raise ValueError("not allowed to raise maximum limit")
        limits[kind] = limit

    def setpriority(*_):
        raise PermissionError

    monkeypatch.setattr(resource, "RLIM_INFINITY", -1)
    monkeypatch.setattr(resource, "getrlimit", lambda kind: limits.get(kind, (-1, -1)))
    monkeypatch.setattr(resource, "setrlimit", setrlimit)
    monkeypatch.setattr(os, "setpriority", setpriority)
    monkeypatch.setattr(os, "umask", masks.append)
    crontab_lines.set_limits(given)
    assert (masks, limits[resource.RLIMIT_NOFILE], limits[resource.RLIMIT_CORE]) == ([umask], files, core)


@pytest.mark.parametrize("limits", ["umask=8", "nofile", "files=1", "nofile=-1", "core=1  cpu=1", "core=1 " * 17])
def test_a_job_with_wrong_limits_is_refused(limits):
    with pytest.raises(ConfigError, match="cron_settings"):
        read_job({"name": "a", "shell": "true", "crontab": True, "cron_settings": limits})


def test_only_a_line_of_a_crontab_has_limits():
    job = {"name": "a", "shell": "true", "cron_settings": " ".join(f"{item}=1:unlimited" for item in pam_files.UNITS)}
    assert read_job(job | {"crontab": True}).definition.task.cron_settings == job["cron_settings"]
    with pytest.raises(ConfigError, match="cron_settings"):
        read_job(job)
