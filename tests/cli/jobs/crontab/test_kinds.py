"""System crontabs and crontabs of users are told apart. Only a system crontab names a user in each line."""

from __future__ import annotations

from pathlib import PurePath

import pytest

from peercron.cli.jobs.crontab.kinds import confirmed_by_text, kind_of_path, kind_of_text

ANACRON = "25 6 * * * root test -x /usr/sbin/anacron || run-parts /etc/cron.daily\n"


def kind(text: str, *, users: tuple[str, ...] = (), programs: tuple[str, ...] = ()) -> bool | None:
    return kind_of_text(text, has_user=users.__contains__, has_program=programs.__contains__).system


@pytest.mark.parametrize(
    ("path", "system", "user", "in_place"),
    [
        ("/etc/crontab", True, "", True),
        ("/etc/cron.d/php", True, "", True),
        ("/backup/web1/etc/cron.d/php", True, "", False),
        ("/var/spool/cron/crontabs/ann", False, "ann", True),
        ("/var/spool/cron/ann", False, "ann", True),
        ("/backup/var/spool/cron/tabs/ann", False, "ann", False),
    ],
)
def test_the_path_of_a_crontab_shows_its_kind_and_user(path: str, system: bool, user: str, in_place: bool) -> None:
    found = kind_of_path(PurePath(path))
    assert found is not None
    assert (found.system, found.user, found.in_place) == (system, user, in_place)


@pytest.mark.parametrize(
    ("text", "system"),
    [
        ("*/30 * * * * curl -L http://shop.example\n", None),
        ("@reboot $RUN a\n*/5 * * * * env A=1 $RUN b\n", None),
        ("0 5 * * * deploy backup\n", True),
        (f"{ANACRON}0 5 * * * node /srv/run.js\n", True),
        ("# nothing\n", True),
    ],
)
def test_the_text_can_refute_the_kind_that_a_path_like_etc_crontab_suggests(text: str, system: bool | None) -> None:
    path = kind_of_path(PurePath("/home/ann/dotfiles/etc/crontab"))
    assert path is not None
    found = confirmed_by_text(path, text, has_user=lambda _: False, has_program=lambda _: False)
    assert found.system is system


@pytest.mark.parametrize("path", ["/home/ann/crontab", "/srv/ann.crontab", "-"])
def test_other_paths_do_not_show_the_kind_of_a_crontab(path: str) -> None:
    assert kind_of_path(PurePath(path)) is None


@pytest.mark.parametrize(
    "text",
    [
        ANACRON,
        "@hourly www-data php /srv/cron.php\n",
        # No program has arguments like these, so the word before them is a user.
        "0 3 * * * app ( cd /src; ./run )\n",
        "0 3 * * * app [ -x /usr/bin/app ] && app\n",
        # `mail` is both a user and a program. Another line shows that each line of this file has a user.
        f"0 5 * * * mail /usr/bin/mailq\n{ANACRON}",
        "# m h dom mon dow user command\n0 5 * * * deploy /srv/run\n",
    ],
)
def test_a_copy_of_a_system_crontab_is_recognized(text: str) -> None:
    assert kind(text) is True


@pytest.mark.parametrize(
    "text",
    [
        "0 5 * * * /usr/bin/backup --all\n",
        "0 5 * * * php /srv/cron.php\n",
        "0 5 * * * mail -s hello ann\n",
        "0 5 * * * backup\n",
        "# m h  dom mon dow   command\n0 5 * * * deploy /srv/run\n",
        "MAILTO=ops\n",
    ],
)
def test_a_user_s_crontab_is_recognized(text: str) -> None:
    assert kind(text) is False


def test_the_users_and_programs_of_the_host_decide_an_ambiguous_line() -> None:
    text = "0 5 * * * deploy /srv/run\n"
    assert kind(text, users=("deploy",)) is True
    assert kind(text, programs=("deploy",)) is False


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("0 5 * * * deploy /srv/run\n", "in line 1, 'deploy' may be a user or a command"),
        (f"{ANACRON}0 5 * * * /bin/x\n", "line 1 seems to have a user before the command, but line 2 has none"),
    ],
)
def test_the_kind_of_an_ambiguous_file_is_not_guessed(text: str, reason: str) -> None:
    found = kind_of_text(text, has_user=lambda _: False, has_program=lambda _: False)
    assert (found.system, found.reason) == (None, reason)
