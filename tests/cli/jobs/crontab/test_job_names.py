"""An imported job is named after the program that does the work, and a job of an earlier import keeps its name."""

from __future__ import annotations

import tomllib

import pytest

from peercron.cli.jobs.crontab.job_names import slug
from tests.cli.conftest import Shell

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
        (f"{SET_UP}mail -s report ann%Hello", "mail-s-report-ann"),
        ("/usr/bin/flock -n /var/lock/a-rather-long-name-of-a-file.lock /srv/sync.sh up", "sync-sh-up"),
        ("/usr/bin/php /var/www/vhosts/shop.example.org/httpdocs/artisan schedule:run", "artisan-schedule-run"),
        ("/bin/bash -l -c 'cd /var/www/shop/releases/20260101 && bundle exec rake db:tidy'", "rake-db-tidy"),
        ("test -x /usr/lib/x86_64-linux-gnu/e2fsprogs/scrub && /usr/lib/e2fsprogs/scrub -A", "scrub-a"),
        (". /home/ann/.profile; cd /home/ann/shop/current && ./tidy", "tidy"),
        ("cd /home/backup/with/a/long/path/to/the/folder && ./backup", "backup"),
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
        ("((", "line"),
    ],
)
def test_other_names_stay(command, expected):
    assert slug(command) == expected


def names(shell):
    return sorted(job.definition.name for job in shell.node.state.jobs.values())


def import_with_older_names(shell, file):
    """Import as releases up to 0.6.0 did. Returns the names."""
    printed = shell.ok("crontab", "import", str(file))
    for job in tomllib.loads(printed)["jobs"]:
        printed = printed.replace(f'moved_from = "{job["moved_from"]}"\n', "")
        printed = printed.replace(f'"{job["name"]}"', f'"{job["moved_from"]}"')
    shell.ok("apply", "-f", "-", stdin=printed)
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


def test_a_printed_file_renames_the_job_of_an_earlier_import_and_makes_no_twin(shell: Shell, tmp_path):
    (tmp_path / "a").write_text(LINE)
    import_with_older_names(shell, tmp_path / "a")
    uids = list(shell.node.state.jobs)
    shell.ok("apply", "-f", "-", stdin=shell.ok("crontab", "import", str(tmp_path / "a")))
    assert list(shell.node.state.jobs) == uids
