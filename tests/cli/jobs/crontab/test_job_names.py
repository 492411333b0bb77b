"""An imported job is named after its programs, and its name says nothing about their arguments."""

from __future__ import annotations

import pytest

from peercron.cli.jobs.crontab import Options, convert
from peercron.cli.jobs.crontab.job_names import digits_of_old_name, slug

SET_UP = "source /home/shop/.bash_profile; source /home/shop/venv/bin/activate; "


def name(line: str, host: str = "web1", user: str = "ann") -> str:
    (job,) = convert(f"{line}\n", Options("UTC", host=host, user=user)).jobs
    return str(job["name"])


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("mysqldump -u shop -ptulip4garden shop | gzip > shop-$(date +%F).gz", "mysqldump-gzip"),
        (f"{SET_UP}cd /srv && python manage.py clearsessions >> /var/log/a.log 2>&1", "manage-py"),
        ("A=1 nice -n 19 ionice -c3 timeout -s KILL 5m /opt/bin/backup --all | logger", "backup-logger"),
        ("python3 -u -m shop.reports daily # it's for every night", "shop-reports"),
        ("cd $(dirname $APP) && sudo -u www-data php -d memory_limit=1G cron.php", "cron-php"),
        ("/usr/bin/flock -n /var/lock/a.lock /srv/sync.sh up", "sync-sh"),
        ("flock -w 10 /var/lock/a.lock -c 'cd /srv; ./sync.sh'", "sync-sh"),
        ("/bin/bash -l -c 'cd /var/www/shop && bundle exec rake db:tidy'", "rake"),
        ("test -x /usr/bin/certbot -a ! -d /run/systemd/system && certbot renew", "certbot"),
        ('[ "$(date +%u)" = 1 ] && report', "report"),
        ("[[ -f a && -f b ]] && report", "report"),
        ("conda activate etl && nvm use 18 || exit 1; echo start >> log; python load.py", "load-py"),
        ("su - www-data -c '/srv/report.sh --daily'", "report-sh"),
        ("for db in a b; do pg_dump $db; done", "pg-dump"),
        ("${HOME}/bin/daily.job", "daily-job"),
        ("$PYTHON /srv/manage.py tidy", "manage-py"),
        ("java -Xmx1g -jar /srv/bill.jar", "bill-jar"),
        ("cd /srv && echo still alive", "echo"),
        ("exec 2>&1; tunnel & trap 'kill $!' EXIT; backup; wait", "tunnel-backup"),
        ("a | b | c | d", "a-b-c"),
        ("./备份.sh", "line"),
        ("((", "line"),
    ],
)
def test_a_name_has_the_programs_that_do_the_work(command, expected):
    assert slug(command) == expected


@pytest.mark.parametrize(
    "command",
    [
        "mysqldump -u shop -pSECRET shop",
        "backup SECRET",
        "echo SECRET | login",
        "PASSWORD=SECRET backup",
        "PASSWORD='a; SECRET' backup",
        "export PASSWORD=SECRET; backup",
        "env -u SECRET PASSWORD=a/SECRET backup",
        "env --chdir=/srv/SECRET backup",
        "env -S 'backup /SECRET'",
        "mail ann%SECRET",
        "mail ann%a; SECRET",
        "psql -c 'select 1; SECRET like %'",
        'psql -c "select now(); SECRET"',
        "curl https://ann:SECRET@shop.example/SECRET?a&SECRET",
        "https://shop.example/ping/SECRET",
        "php https://shop.example/SECRET",
        "sudo -u SECRET backup",
        "sudo -iu SECRET backup",
        "sudo --user SECRET backup",
        "sudo -p SECRET backup",
        "su SECRET -c backup",
        "su - SECRET",
        "su -s /bin/sh -c backup SECRET",
        "runuser -u SECRET -- backup",
        "flock /run/SECRET backup",
        "flock -w 5 /run/SECRET backup",
        "flock --wait 5 /run/SECRET backup",
        "flock -nE 0 SECRET backup",
        "timeout -s SECRET 5 backup",
        "time -o SECRET backup",
        "exec -a SECRET backup",
        "sshpass -p SECRET ssh SECRET SECRET",
        "python -c 'SECRET' SECRET",
        "python - SECRET",
        "perl -e SECRET",
        "php -r SECRET",
        "sh -s SECRET",
        "sh -c 'backup $0' SECRET",
        "bash -o SECRET backup.sh",
        "java -cp SECRET Main",
        "uv run --with SECRET backup",
        "$BACKUP SECRET",
        "backup > SECRET 2>> SECRET < SECRET",
        "backup <<< SECRET",
        "backup # ; SECRET",
        "backup ${A:-a;SECRET} $((SECRET + 1))",
        "A=(SECRET b); backup",
        "[[ a && SECRET == b ]] && backup",
        "case $A in a) backup;; SECRET) true;; esac",
        "for a in SECRET; do backup; done",
        "backup $'it\\'s; SECRET \\''",
        "echo '" + "a" * 11_000 + "; SECRET " + "a" * 2_000 + "'",
        "SHELL=/usr/bin/python3\n@daily print(SECRET)",
    ],
    ids=lambda command: command[:50],
)
def test_no_part_of_a_name_depends_on_a_value(command):
    line = command if "\n" in command else f"@daily {command}"
    assert name(line.replace("SECRET", "tulip4garden")) == name(line.replace("SECRET", "rose"))


def test_lines_with_the_same_programs_get_different_names():
    line = "0 1 * * * sync"
    assert len({name(line), name("0 2 * * * sync"), name(line, host="web2"), name(line, user="joe")}) == 4


@pytest.mark.parametrize("command", ["sync", "sync-202601", "a-facade"])
def test_a_new_name_is_never_taken_for_an_old_one(command):
    names = [job["name"] for n in range(60) for job in convert(f"{n} * * * * {command}\n" * 2, Options("UTC")).jobs]
    assert not any(map(digits_of_old_name, names))
