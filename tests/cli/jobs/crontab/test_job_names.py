"""An imported job is named after the program that does the work, and a job of an earlier import keeps its name."""

from __future__ import annotations

import re
import tomllib

import pytest

from peercron.cli.jobs.crontab.job_names import slug, slugs
from tests.cli.conftest import Shell
from tests.reserved_ports import free_port

SET_UP = "source /home/fbopen/.bash_profile; source /home/fbopen/venv/bin/activate; "
LINE = f"0 2 * * * {SET_UP}/srv/load.sh\n"
OLD_START = "source-home-fbopen-bash-profile-source-h-"


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (f"{SET_UP}cd /srv && python manage.py clearsessions >> /var/log/a.log 2>&1", "manage-py-clearsessions"),
        (f"{SET_UP}A=1 nice -n 19 ionice -c3 timeout 5m /opt/bin/backup --all | logger", "backup-all"),
        (f"{SET_UP}python3 -m shop.reports daily # every night", "shop-reports-daily"),
        (f"{SET_UP}cd $(dirname $APP) && sudo -u www-data php -d memory_limit=1G cron.php", "cron-php"),
        (f"{SET_UP}mail -s report ann%Hello", "mail"),
        ("/usr/bin/flock -n /var/lock/a-rather-long-name-of-a-file.lock /srv/sync.sh up", "sync-sh-up"),
        ("/usr/bin/php /var/www/vhosts/shop.example.org/httpdocs/artisan schedule:run", "artisan-schedule-run"),
        ("/bin/bash -l -c 'cd /var/www/shop/releases/20260101 && bundle exec rake db:tidy'", "rake-db-tidy"),
        ("test -x /usr/lib/x86_64-linux-gnu/e2fsprogs/scrub && /usr/lib/e2fsprogs/scrub -A", "scrub"),
        (". /home/ann/.profile; cd /home/ann/shop/current && ./tidy", "tidy"),
        (f"{SET_UP}conda activate etl && nvm use 18 || exit 1; echo start >> log; python load.py", "load-py"),
        (f"{SET_UP}python -c 'import time; time.sleep(9)' && certbot renew", "certbot-renew"),
        (f"{SET_UP}su -c '/srv/report.sh --daily' www-data", "report-sh-daily"),
        (f"{SET_UP}timeout -s KILL 300 ./report.sh", "report-sh"),
        (f"{SET_UP}mysqldump -u root -psecret shop", "mysqldump"),
        (f"{SET_UP}sync login --password secret", "sync-login-password"),
        (f"{SET_UP}curl https://admin:secret@shop.example", "curl"),
    ],
)
def test_a_name_that_would_be_cut_before_the_program_begins_with_it(command, expected):
    assert slug(command) == expected


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("cd /srv && python manage.py clearsessions --verbosity 0", "cd-srv-python-manage-py-clearsessions-ve"),
        ("curl -fsS https://shop.example.org/a/very/long/path/to/call", "curl-fss-https-shop-example-org-a-very-l"),
        ("/a/very/long/path/to/the/folder/of/this/program/backup.sh", "backup-sh"),
        (f"{SET_UP}cd /srv", OLD_START.rstrip("-")),
        (f"{SET_UP}./备份", OLD_START.rstrip("-")),
        (f"{SET_UP}./备份.sh", OLD_START.rstrip("-")),
        (
            "test -x /usr/bin/certbot -a ! -d /run/systemd/system && certbot renew",
            "test-x-usr-bin-certbot-a-d-run-systemd-s",
        ),
        ("echo the invoices of this month are ready now | mail ann", "echo-the-invoices-of-this-month-are-read"),
        ("((", "line"),
    ],
)
def test_other_names_stay(command, expected):
    assert slug(command) == expected


def test_commands_with_the_same_program_keep_the_names_that_tell_them_apart():
    commands = [f"/usr/bin/php /var/www/html/shop-{n}/public_html/bin/cron.php" for n in ("one", "two")]
    assert [each[:25] for each in slugs(commands).values()] == [f"php-var-www-html-shop-{n}" for n in ("one", "two")]


def print_without_node(shell, file, *flags):
    return shell.ok(
        "crontab", "import", str(file), *flags, "--timeout", "0.1s", PEERCRON_ADDR=f"127.0.0.1:{free_port()}"
    )


def names(shell):
    return sorted(job.definition.name for job in shell.node.state.jobs.values())


def import_with_older_names(shell, file):
    """Import as releases up to 0.6.0 did. Returns the names."""
    shell.ok("apply", "-f", "-", stdin=re.sub(r"(?m)^moved_from = .*\n", "", print_without_node(shell, file)))
    assert all(name.startswith(OLD_START) for name in names(shell))
    return names(shell)


@pytest.mark.parametrize(
    ("file", "text"), [("a", LINE * 2), ("a", f"SHELL=/bin/bash\n{LINE * 2}"), ("moved", LINE * 2)]
)
def test_jobs_of_an_earlier_import_keep_their_names_and_get_no_twins(shell: Shell, tmp_path, file, text):
    (tmp_path / "a").write_text(LINE * 2)
    before = import_with_older_names(shell, tmp_path / "a")
    (tmp_path / file).write_text(f"{text}0 3 * * * {SET_UP}/srv/new.sh\n")
    shell.ok("crontab", "import", str(tmp_path / file), "--apply", "--yes")
    new, *kept = names(shell)
    assert (new[:-6], kept) == ("new-sh-", before)


@pytest.mark.parametrize("file", ["a", "moved"])
def test_a_printed_file_has_the_names_of_an_earlier_import_and_new_names_for_new_lines(shell: Shell, tmp_path, file):
    (tmp_path / "a").write_text(LINE)
    before = import_with_older_names(shell, tmp_path / "a")
    (tmp_path / file).write_text(f"{LINE}0 3 * * * {SET_UP}/srv/new.sh\n")
    kept, new = tomllib.loads(shell.ok("crontab", "import", str(tmp_path / file)))["jobs"]
    assert ([kept["name"]], new["name"][:-6], "moved_from" in kept | new) == (before, "new-sh-", False)


@pytest.mark.parametrize("flags", [(), ("--owner", "git")])
def test_a_file_that_was_printed_without_a_node_keeps_the_job_of_an_earlier_import(shell: Shell, tmp_path, flags):
    (tmp_path / "a").write_text(LINE)
    before = import_with_older_names(shell, tmp_path / "a")
    shell.ok("apply", "-f", "-", stdin=print_without_node(shell, tmp_path / "a", *flags))
    assert names(shell) == before


def test_a_file_that_was_printed_without_a_node_makes_no_twin_of_a_job_with_the_newer_name(shell: Shell, tmp_path):
    (tmp_path / "a").write_text(LINE)
    shell.ok("crontab", "import", str(tmp_path / "a"), "--apply")
    uids = list(shell.node.state.jobs)
    planned = shell("plan", "-f", "-", stdin=print_without_node(shell, tmp_path / "a", "--owner", "git"))
    assert "with only its owner changed" in planned.stderr
    shell.ok("apply", "-f", "-", stdin=print_without_node(shell, tmp_path / "a"))
    assert list(shell.node.state.jobs) == uids
