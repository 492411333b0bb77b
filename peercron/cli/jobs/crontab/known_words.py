"""The users and the programs that often stand after the schedule of a crontab's line."""

#: Users that Debian, its packages and Red Hat create. They count as users even if they don't exist on this host,
#: because the crontab may come from another host.
USERS = frozenset(
    {
        "root", "daemon", "bin", "sys", "games", "man", "lp", "mail", "news", "uucp", "proxy", "www-data",
        "backup", "list", "irc", "nobody", "apache", "nginx", "postgres", "mysql", "logcheck", "munin", "smmsp",
        "amavis", "clamav", "debian-spamd", "nagios", "icinga", "zabbix", "git", "redis", "asterisk", "jenkins",
        "gitlab-runner", "debian-tor", "debian-transmission", "postfix", "dovecot", "vmail", "named", "bind",
        "ubuntu", "debian", "ec2-user", "vagrant",
    }
)  # fmt: skip
#: Common first words of crontab commands. They count as programs even if they are not installed on this host.
PROGRAMS = frozenset(
    {
        "[", ".", ":", "awk", "bash", "cat", "cd", "certbot", "chmod", "chown", "chronic", "command", "cp",
        "curl", "date", "docker", "docker-compose", "echo", "env", "eval", "exec", "export", "false", "find",
        "flock", "for", "git", "gzip", "if", "ionice", "java", "kill", "ls", "mail", "make", "mkdir", "mv",
        "mysql", "mysqldump", "nice", "node", "nohup", "npm", "perl", "pg_dump", "php", "printf", "python",
        "python2", "python3", "rm", "rsync", "ruby", "run-parts", "sed", "service", "sh", "sleep", "source",
        "ssh", "su", "sudo", "systemctl", "tar", "test", "timeout", "touch", "true", "[[", "wget", "while",
        "zsh",
    }
)  # fmt: skip
