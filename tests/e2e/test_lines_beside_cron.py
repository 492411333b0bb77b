"""Lines in the shapes of public crontabs do the same work under Debian's cron and as jobs that were written by hand."""

import os
import shutil
import subprocess
import sys
import tempfile
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from peercron.execution.host_processes import descendants, name_of
from tests.e2e.processes import cluster_in, wait_for

PROGRAMS = ("cron", "curl", "flock", "gpg-agent", "gzip", "perl", "ssh-agent", "timeout", "unshare", "wget")
PROGRAMS += ("start-stop-daemon", "tmux")
pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(
        os.geteuid() != 0 or not all(map(shutil.which, PROGRAMS)), reason=f"needs root and {', '.join(PROGRAMS)}"
    ),
]

WORK = '#!/bin/sh\nsleep 0.5; echo "out $*"; echo "err $*" >&2; echo "$*" > "done$1"\n'
#: URL stands for the server.
LINES = (
    "./work > log 2>&1",
    "./work &> log",
    "/bin/sh ./work &>> log",
    "timeout 50m ./work &> log   # at night",
    "./work &> /dev/null && echo told > told",
    "nohup ./work >> log 2>&1",
    "nohup sh ./work 2>> errors 1>> log &",
    "./work 1 > /dev/null 2>&1 & ./work 2 > /dev/null 2>&1 &",
    "(sleep 0.3 ; ./work) >/dev/null 2>&1",
    "(./work > log 2>&1 &)",
    "./work 2>/dev/null | gzip -n > dump.gz",
    "./work 2>&1 | tee -a log > /dev/null &",
    "flock -n lock ./work >> log 2>&1",
    "flock -n lock -c './work inventory &> log'",
    "timeout 0.2 ./work || echo 'timed out' | cat > told",
    "curl -fsS -X POST -H 'X-Key: k' -d 'category=' URL/sync -o answer",
    "curl -s 'URL/update?domains=a&ip=' > answer",
    "curl -s -o answer URL/update?domains=a&token=b",
    "wget -q -O answer URL/wp-cron.php?doing_wp_cron &>/dev/null",
    "wget -q -O - URL/index.php?option=shop\\&task=clear > answer 2>&1",
)
#: Answers each request. Like `ssh -L`, it never ends by itself.
TUNNEL = f"""#!{sys.executable}
import socket
server = socket.socket(socket.AF_UNIX); server.bind("tunnel.sock"); server.listen(); open("up", "w").close()
while True:
    with server.accept()[0] as client:
        client.recv(9999); client.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\nthrough")
"""
THROUGH = "until test -e up; do sleep 0.1; done; curl -s --unix-socket tunnel.sock -o answer http://localhost/"
#: Their work is done when the run ends.
AWAITED = (
    "./work &",
    "./work & echo started > told",
    "./work & exit 0",
    "nohup ./work &",
    "nohup ./work > log 2>&1 < /dev/null &",
    "nohup sh -c './work 1; ./work 2' > log 2>&1 &",
    "(./work &)",
    "( (./work &) & )",
    "(./work 1; ./work 2 &) &",
    "{ ./work 1 && ./work 2; } > log 2>&1 &",
    "(./work > /dev/null 2>&1 ; ./work finish$?) > /dev/null 2>&1 &",
    "perl -e 'system q{(./work > /dev/null 2>&1 ; ./work finish$?) > /dev/null 2>&1 &}'",
    "for each in 1 2 3; do ./work $each & done",
    "./work 1 & ./work 2 & wait",
    "printf '1\\n2\\n' | while read each; do ./work $each & done",
    "echo 1 2 | xargs -n 1 sh -c './work $0 &'",
    "echo './work &' > upload.sh; sh upload.sh",
    "bash -c './work & disown'",
    "bash -c 'set -m; ./work &'",
    "bash -c 'coproc ./work > log 2>&1'",
    "bash -c 'exec > >(sleep 0.5; sort > log); echo b; echo a'",
    "bash -c 'echo rows | tee >(sleep 0.5; gzip -n > dump.gz) > /dev/null'",
    "perl -e 'fork or exec q{./work}'",
    f"{sys.executable} -c 'import subprocess; subprocess.Popen([\"./work\"])'",
    "timeout 60 ./work &",
    "nice ./work | gzip -n > dump.gz &",
    "flock lock -c './work &'",
    "trap './work &' EXIT",
    "setsid -w ./work",
    f"./tunnel & {THROUGH}; kill $!",
    f"./tunnel & trap 'kill $!' EXIT; {THROUGH}; ./work",
    'eval "$(ssh-agent -a agent.sock)" > /dev/null; ./work; ssh-agent -k > /dev/null',
)
#: Their work leaves the session, and is done after the run.
DETACHED = (
    "setsid ./work &",
    "setsid -f ./work > log 2>&1",
    "nohup setsid ./work > log 2>&1 &",
    "perl -MPOSIX -e 'fork and exit; setsid; fork and exit; exec q{./work}'",
    "/sbin/start-stop-daemon --start --background --pidfile none --chdir $PWD --startas $PWD/work",
    "tmux -S tmux.sock new-session -d ./work",
)
#: Each leaves a process that never ends by itself. The second line ends it, and succeeds only if it still served.
AGENTS = {
    "mkdir -m 700 keys; gpg-agent --homedir keys --daemon 2> /dev/null; ./work": (
        "gpg-connect-agent --homedir keys --no-autostart killagent /bye | grep -q OK"
    ),
    "ssh-agent -s -a agent.sock > .agent; ./work": ". ./.agent; ssh-agent -k",
    f"setsid ./tunnel > /dev/null 2>&1 & echo $! > .pid; {THROUGH}": "kill $(cat .pid)",
}
#: cron gets its own view of the folders that it reads, and everything ends with its namespace.
CRON = (
    'mount -t tmpfs none /run && mount -t tmpfs none /var/spool/cron && mount --bind "$0" /etc/cron.d'
    ' && mount --bind "$0/.empty" /etc/crontab && exec cron -f'
)


class SlowEcho(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        threading.Event().wait(0.5)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{self.command} {self.path} {self.headers['X-Key']} {body}".encode())

    do_POST = do_GET  # noqa: N815

    def log_message(self, *_):
        pass


@pytest.fixture
def lines():
    with ThreadingHTTPServer(("127.0.0.1", 0), SlowEcho) as server:
        threading.Thread(target=server.serve_forever).start()
        yield [line.replace("URL", f"http://127.0.0.1:{server.server_port}") for line in LINES]
        server.shutdown()


def folders_in(parent, lines):
    folders = [parent / str(n) for n in range(len(lines))]
    for folder in folders:
        folder.mkdir(parents=True)
        for name, text in (("work", WORK), ("tunnel", TUNNEL)):
            (folder / name).write_text(text)
            (folder / name).chmod(0o755)
    return folders


def files_of(folder):
    return {
        file.name: file.read_bytes()
        for file in folder.glob("[!.]*")
        if file.is_file() and file.name not in ("work", "tunnel", "begun")
    }


@contextmanager
def cron(folder, entries):
    folder.mkdir()
    (folder / ".empty").touch()
    (folder / "lines").write_text('MAILTO=""\n' + "".join(f"{entry}\n" for entry in entries))
    command = ["unshare", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child", "sh", "-c", CRON, folder]
    with subprocess.Popen(command) as process:
        try:
            yield process
        finally:
            process.kill()


def done_by_cron(tmp_path, lines, agents=0):
    """Return the files that each line leaves. `agents`: how many processes never end."""
    folders = folders_in(tmp_path / "cron", lines)
    # The writer of a line with &> means what bash does.
    shells = ["/bin/bash" if "&>" in line else "/bin/sh" for line in lines]
    entries = [
        f"SHELL={shell}\n@reboot root cd {folder}; touch begun; {line}"
        for shell, folder, line in zip(shells, folders, lines, strict=True)
    ]
    with cron(tmp_path / "cron.d", entries) as process:
        wait_for(lambda: all((folder / "begun").exists() for folder in folders), "cron to start each line")
        wait_for(lambda: len(others_than_cron(process)) == agents, "the processes of cron's lines to end")
        wait_for(lambda: all(any(files_of(each).values()) for each in folders), "the work of each line")
    return [files_of(folder) for folder in folders]


def others_than_cron(process):
    return [each for each in descendants(process.pid) if name_of(each) != "cron"]


def done_by_jobs(tmp_path, lines):
    """Run each line as a job with default keys. Returns the folders, and the files in them at the end of each run."""
    folders, done = folders_in(tmp_path / "jobs", lines), []
    with cluster_in(tmp_path, size=1) as cluster:
        for line, folder in zip(lines, folders, strict=True):
            cluster.add_job({"name": f"line-{folder.name}", "shell": line, "cwd": str(folder)})
            cluster.request("POST", f"/v1/jobs/line-{folder.name}:run", {})
        for line, folder in zip(lines, folders, strict=True):
            (entry,) = wait_for(lambda name=folder.name: cluster.ledger(f"line-{name}"), f"the end of {line}")
            done.append(files_of(folder))
            assert (line, entry["outcome"], entry["reason"]) == (line, "succeeded", "")
    return folders, done


def test_the_same_work_gets_done(tmp_path, lines):
    expected, (_, done) = done_by_cron(tmp_path, lines), done_by_jobs(tmp_path, lines)
    assert dict(zip(LINES, done, strict=True)) == dict(zip(LINES, expected, strict=True))


def test_whatever_cron_finishes_in_the_background_is_finished():
    lines = (*AWAITED, *DETACHED, *AGENTS)
    assert len(lines) >= 30
    with tempfile.TemporaryDirectory(prefix="forms-") as name:  # the path of a socket must be short
        expected = dict(zip(lines, done_by_cron(Path(name), lines, len(AGENTS)), strict=True))
        try:
            folders, done = done_by_jobs(Path(name), lines)
            for line, folder, files in zip(lines, folders, done, strict=True):
                if line in DETACHED:
                    wait_for(lambda line=line, folder=folder: files_of(folder) == expected[line], line)
                else:
                    assert (line, files) == (line, expected[line])
                print(f"finished as under cron: {line}")
        finally:
            ends = [
                subprocess.run(["sh", "-c", end], cwd=f"{name}/jobs/{lines.index(line)}", check=False).returncode
                for line, end in AGENTS.items()
            ]
        assert ends == [0] * len(AGENTS), "each agent has outlived its run and the node"
