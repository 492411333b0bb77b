"""Idioms of public crontabs, with harmless programs. Each is one line, or several lines that depend on each other.

`@@` stands for the mark of the idiom, which is in each of its lines and in the names of its files. Only `noisy`
writes error output. On each host, another process holds the lock /run/lock/busy.
"""

PROGRAMS = {
    "work": '#!/bin/sh\necho "done $*"\n',
    "noisy": '#!/bin/sh\necho "done $*"; echo "access denied $*" >&2\n',
    "dump": "#!/bin/sh\nseq 6\n",
    # Stands for the hour between two lines.
    "await": '#!/bin/sh\nfor each in $(seq 100); do test -e "$1" && exit; sleep 0.1; done\n',
}

#: The crontab of a user, without MAILTO.
OF_USER = {
    "a dump and its upload through /tmp": (
        "dump > /tmp/@@.part && mv /tmp/@@.part /tmp/@@.sql",
        "await /tmp/@@.sql; mv /tmp/@@.sql ~/@@.sent; wc -l < ~/@@.sent >> @@.log",
    ),
    "two lines with one flock": (
        "flock -n /run/lock/@@ sh -c 'touch /tmp/@@.held; await /tmp/@@.tried; rm -f /tmp/@@.held /tmp/@@.tried'",
        "await /tmp/@@.held; flock -n /run/lock/@@ work twice > @@.log; echo $? >> @@.code; touch /tmp/@@.tried",
    ),
    "a busy flock -n": ("flock -n /run/lock/busy touch @@.ran",),
    "a pid file": (
        "echo $$ > /tmp/@@.new; mv /tmp/@@.new /tmp/@@.pid; await /tmp/@@.seen; rm -f /tmp/@@.pid /tmp/@@.seen",
        "await /tmp/@@.pid; kill -0 $(cat /tmp/@@.pid) 2> /dev/null && echo alive >> @@.log; touch /tmp/@@.seen",
    ),
    "a line that cleans /tmp after another": (
        "mkdir -p /tmp/@@; touch -d '9 days ago' /tmp/@@/old; touch /tmp/@@/new /tmp/@@.filled",
        "await /tmp/@@.filled; rm -f /tmp/@@.filled; find /tmp/@@ -type f -mtime +7 -delete",
    ),
    "a counter in a file": ("echo $(( $(cat /tmp/@@ 2> /dev/null || echo 0) + 1 )) > /tmp/@@",),
    "a log that is rotated": ("touch @@.log; mv @@.log @@.log.1; work > @@.log",),
    "a lock made with mkdir": ("mkdir /tmp/@@.lock 2> /dev/null && { work >> @@.log; rmdir /tmp/@@.lock; }",),
    "a guard on the date that says no": (r'[ "$(date +\%u)" = 8 ] && work > @@.log',),
    "a guard on the date that says yes": (r"[ $(date +\%d) -le 31 ] && work >> @@.log",),
    "test -x of a missing program": ("test -x /usr/bin/@@ && /usr/bin/@@",),
    "test -e, or else create": ("test -e /tmp/@@.once || work >> /tmp/@@.once",),
    "pgrep, or else start": ("pgrep -x @@-server > /dev/null || work started >> @@.log",),
    "command -v of a program outside PATH": ("command -v nologin > /dev/null && touch @@.found",),
    "date in the name of a file": (r"dump | gzip -n > ~/@@-$(date +\%F).sql.gz",),
    "the local hour": (r"date +'\%H \%Z \%z' >> @@.log",),
    "yesterday, in backticks": (r"work `date -d yesterday +\%Y\%m\%d` > @@.log",),
    "the names of days": (r"date -d 2020-03-01 +'\%A \%x' > @@.log",),
    "input after %": ("cat > @@.txt%Dear Joe,%%good night%",),
    "a % that is not escaped": ("echo > @@.log 100% done",),
    "~ and $HOME": ("echo ~ $HOME ${HOME}/bin > ~/@@.log",),
    "relative paths": ("mkdir -p @@/logs && cd @@ && pwd > logs/where",),
    "$USER and $LOGNAME": ('echo "${USER-unset} $LOGNAME $(id)" > @@.log',),
    "$PATH and $SHELL": ("echo $PATH $SHELL > @@.log",),
    "env": ("env | grep -v '^PEERCRON_\\|^TRACEPARENT=\\|^TZ=' | sort > /tmp/@@.env",),
    "a proxy of /etc/environment": ('echo "$https_proxy $APP_ENV" > @@.log',),
    "a variable of pam_env.conf": ("echo $CACHE > @@.log",),
    "a variable of another host": ('echo "${OF_NODE-unset}" > @@.log',),
    "sort order": (r"printf 'b\nA\na\nB\n' | sort > @@.log",),
    "characters of UTF-8": ("printf 'größe' | wc -m > @@.log",),
    "the modes of new files": ("touch @@.file; mkdir -p /tmp/@@.folder",),
    "umask in the line": ("umask 077; dump > @@.sql",),
    "limits": ("(ulimit -Sn; ulimit -Hn; ulimit -Sc; ulimit -Ss; ulimit -Sf) > @@.log",),
    "nice and timeout": ("nice -n 5 timeout 50m nice > @@.log",),
    "a variable before the command": ("RAILS_ENV=test sh -c 'echo $RAILS_ENV' > @@.log",),
    "a profile that is read first": ("echo 'export A=1' > ~/.@@; . $HOME/.@@; work $A > @@.log",),
    "both streams into a log": ("noisy >> @@.log 2>&1",),
    "both streams thrown away": ("noisy @@ > /dev/null 2>&1",),
    "work in the background": ("nohup work > @@.log 2>&1 &",),
    "a comment after the command": ("work > @@.log # nightly",),
    "no MAILTO, no output": ("true @@",),
    "no MAILTO, plain output": ("work @@",),
    "no MAILTO, error output in a pipe": ("noisy @@ | gzip -n > @@.gz",),
    "no MAILTO, only errors are left": ("noisy @@ > /dev/null",),
    "no MAILTO, 2>&1 before the redirection": ("work @@ 2>&1 > @@.log",),
}
#: The rest of that crontab, by the settings that stand before the lines.
OF_USER_BELOW = {
    'MAILTO=""': {"empty MAILTO, error output": ("noisy @@",)},
    "MAILTO=ops@example.org": {
        "MAILTO, both streams": ("noisy @@",),
        "MAILTO, only errors are left": ("noisy @@ > /dev/null",),
        "MAILTO, no output": ("work > @@.log",),
        "MAILTO, a guard that says no": ("[ -f /run/@@ ] && work",),
        "MAILTO, the local hour": (r"echo @@ $(date +\%H\%z)",),
    },
    "APP_ENV=staging\nLANG=C\nPATH=/usr/sbin:/usr/bin": {
        "the crontab overrides the host": ("echo $APP_ENV $LANG $PATH > @@.log",),
    },
    "TZ=America/Lima": {"TZ in the crontab": (r"date +\%z > @@.log",)},
    "SHELL=/bin/bash": {"SHELL=/bin/bash": ("[[ -n $BASH ]] && noisy {a,b} &> @@.log",)},
    "HOME=/tmp": {"HOME in the crontab": ("echo ~ $PWD > @@.log",)},
}
#: A file of /etc/cron.d.
OF_SYSTEM = {
    "root leaves a file in /run": ("root (id; echo $HOME $PWD; ulimit -Sn) > /run/@@.log",),
    "root prepares the folder of a user": (
        "root install -d -o ann /run/@@ && touch /tmp/@@.ready",
        "ann await /tmp/@@.ready; work >> /run/@@/log",
    ),
    "the guard of a package": ("root [ -x /usr/bin/work ] && if [ ! -d /run/@@ ]; then work > /tmp/@@.log; fi",),
    "cd / && run-parts": ("root mkdir -p /tmp/@@; cd / && run-parts --report /tmp/@@",),
    "error output in /etc/cron.d": ("ann noisy @@ > /dev/null",),
}
