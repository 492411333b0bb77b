"""A line gets the settings of its host. The values for Debian 12 are those that its cron gave with these files."""

from __future__ import annotations

import pwd

import pytest

from peercron.system.host import pam_files
from peercron.system.host.cron_settings import CronSettings, cron_settings

ANN = pwd.struct_passwd(("ann", "x", 4711, 4711, "", "/home/ann", "/bin/bash"))
ROOT = pwd.struct_passwd(("root", "x", 0, 0, "", "/root", "/bin/bash"))
DEBIAN = "session required pam_env.so\nsession required pam_env.so envfile=/etc/default/locale\n@include common\n"
UNIT = "lib/systemd/system/cron.service"


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr(pam_files, "ROOT", str(tmp_path))
    monkeypatch.setattr(pam_files, "_group_id", {"ann": 4711, "root": 0}.get)

    def write(files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
            (tmp_path / name).chmod(0o644)

    write({"etc/pam.d/cron": DEBIAN, "etc/pam.d/common": "-session [default=1 a=b] pam_limits.so\n"})
    return write


def test_a_host_without_settings_gives_only_the_defaults(host):
    assert cron_settings(ANN) == cron_settings(None) == CronSettings({}, "")


def test_the_variables_are_those_of_pam_env_except_the_four_of_cron(host):
    environment = r"""PATH="/opt/bin"
        HOME=/envhome
        SHELL=/bin/bash
        LOGNAME=zed
        USER=envuser
        BOTH=env
        LANG=env
        export EXP=1
        SP=a b # c
        Q="x # y"
        Q2='it"s'
        D=$HOME/x
        EMPTY=
        GONE=1
        GONE
        A B=3
        export  TWO=2"""
    conf = r"""C1 DEFAULT=@{HOME}/x
        C2 DEFAULT=${C1}:y OVERRIDE=${NOPE}
        C3 DEFAULT="a b" OVERRIDE=o
        BOTH DEFAULT=conf
        C4 DEFAULT=${HOME}/z
        C5 DEFAULT=\$x\@@{PAM_USER}@{SHELL}
        C6 DEFAULT=
        C7 DEFAULT=""
        C9"""
    host({"etc/environment": environment, "etc/security/pam_env.conf": conf, "etc/default/locale": "LANG=C.\\\nUTF-8"})
    assert cron_settings(ANN).variables == {
        "USER": "envuser",
        "BOTH": "conf",
        "LANG": "C.UTF-8",
        "EXP": "1",
        "SP": "a b ",
        "Q": "x ",
        "Q2": 'it"s',
        "D": "$HOME/x",
        "EMPTY": "",
        "C1": "/home/ann/x",
        "C2": "/home/ann/x:y",
        "C3": "o",
        "C4": "/envhome/z",
        "C5": "$x@ann/bin/bash",
        "C7": "",
    }


def test_files_that_the_rules_do_not_name_give_nothing(host):
    host({"etc/environment": "A=1", "etc/security/limits.conf": "* - nofile 9"})
    host({"etc/pam.d/cron": "@include cron\nsession required pam_env.so readenv=0\n"})
    assert cron_settings(ANN) == CronSettings({}, "")


@pytest.mark.parametrize(
    ("files", "path"),
    [
        ({UNIT: "ExecStart=/usr/sbin/cron -f $EXTRA_OPTS", "etc/default/cron": "#EXTRA_OPTS='-P'"}, None),
        ({UNIT: "ExecStart=/usr/sbin/cron -f -P $EXTRA_OPTS"}, "/usr/bin:/snap/bin"),
        ({"etc/default/cron": "EXTRA_OPTS='-P'"}, "/usr/bin:/snap/bin"),
    ],
)
def test_the_path_of_pam_counts_only_with_the_option_of_ubuntu(host, files, path):
    host(files | {"etc/environment": 'PATH="/usr/bin:/snap/bin"'})
    assert cron_settings(ANN).variables.get("PATH") == path


def test_cronie_sets_user_and_passes_on_the_language_of_the_system(host, tmp_path):
    (tmp_path / "etc/pam.d/cron").unlink()
    host({"etc/pam.d/crond": "auth include system-auth", "etc/pam.d/system-auth": "auth required pam_env.so"})
    host({"etc/environment": "A=1\nLANG=C", "etc/locale.conf": 'LANG="en_US.UTF-8"'})
    host({"usr/sbin/crond": "\0/usr/bin:/bin:/usr/sbin:/sbin\0"})
    expected = {"A": "1", "LANG": "en_US.UTF-8", "USER": "ann", "PATH": "/usr/bin:/bin:/usr/sbin:/sbin"}
    assert cron_settings(ANN).variables == expected


@pytest.mark.parametrize(
    ("arguments", "files", "of_ann", "of_root"),
    [
        (None, {"etc/login.defs": "UMASK 077"}, "", ""),
        (None, {"etc/systemd/system/cron.service.d/a.conf": "UMask=0027"}, "umask=027", "umask=027"),
        ("umask=0037", {"etc/login.defs": "UMASK 077"}, "umask=037", "umask=037"),
        ("", {"etc/login.defs": "UMASK\t077", "etc/debian_version": "12.5"}, "umask=077", "umask=077"),
        ("", {"etc/debian_version": "13.1"}, "umask=002", ""),
        ("", {"etc/login.defs": "UMASK 027", "etc/debian_version": "trixie/sid"}, "umask=007", "umask=027"),
        ("nousergroups", {"etc/debian_version": "13.1"}, "", ""),
    ],
)
def test_the_umask_is_that_of_pam_or_else_of_the_service(host, arguments, files, of_ann, of_root):
    host(files | ({} if arguments is None else {"etc/pam.d/common": f"session optional pam_umask.so {arguments}"}))
    assert (cron_settings(ANN).limits, cron_settings(ROOT).limits) == (of_ann, of_root)


def test_the_limit_of_a_user_wins_over_that_of_a_group_and_of_all(host):
    lines = "ann soft nofile 333\n* soft nofile 444\n* hard nofile 4444\nbob - core 1\n* - maxlogins 1\n* hard stack x"
    more = "@ann - nproc 500\n* - nproc 9\nann - priority 5\nann soft fsize 100000\n4000: hard cpu 2\nann - as -1"
    host({"etc/security/limits.conf": lines, "etc/security/limits.d/a.conf": more, UNIT: "LimitNOFILE=7:infinity"})
    assert cron_settings(ANN).limits == "as=unlimited cpu=:120 fsize=102400000: nofile=333:4444 nproc=500 priority=5"
    assert cron_settings(ROOT).limits == "nofile=7:unlimited"


@pytest.mark.parametrize(
    ("domain", "covers"),
    [("root", True), ("*", False), ("@root", False), (":0", True), ("1000:", False), ("0:5", True), ("@:0", True)],
)
def test_limits_cover_root_as_on_debian(host, domain, covers):
    host({"etc/security/limits.conf": f"{domain} soft core 0\n"})
    assert bool(cron_settings(ROOT).limits) is covers
