"""Runs a program as on macOS or Windows: `python other_system.py PLATFORM (SCRIPT | -m MODULE) ARGUMENTS…`.

It removes the modules and functions that Windows lacks, for both platforms, and sets `sys.platform`. Other libraries
are imported first, because they would look for the real system's modules.
"""

import asyncio
import importlib
import os
import runpy
import select
import shutil
import signal
import socket
import sys
import time

LIBRARIES = """
aiohttp.web click concurrent.futures.process concurrent.futures.thread croniter ctypes.util dateutil.tz dotenv
getpass logging.handlers msgspec multiprocessing prometheus_client rich.console smtplib sqlite3 uuid zoneinfo
"""
MODULES = "fcntl grp pty pwd resource syslog termios tty uvloop"
NAMES = {
    os: """O_CLOEXEC O_DIRECTORY O_NOFOLLOW O_NONBLOCK O_PATH WNOHANG chown fchmod fchown fdatasync fork getegid geteuid
        getgid getloadavg getpgid getuid killpg pidfd_open pipe2 posix_spawn pread pwrite register_at_fork
        sched_getaffinity setsid sysconf uname wait4""",
    signal: "SIGALRM SIGCHLD SIGCONT SIGHUP SIGKILL SIGPIPE SIGQUIT SIGSTOP SIGUSR1 SIGUSR2 SIGWINCH setitimer",
    socket: "AF_NETLINK AF_UNIX MSG_DONTWAIT SOCK_CLOEXEC SOCK_NONBLOCK SO_PEERCRED TCP_KEEPIDLE TCP_USER_TIMEOUT",
    select: "epoll poll",
    time: "CLOCK_BOOTTIME CLOCK_MONOTONIC clock_gettime tzset",
}


class OnlyForLibraries:
    """Keeps a function that the standard library needs here, but hides it from peercron."""

    def __init__(self, function):
        self.function = function

    def __call__(self, *args):
        if sys._getframe(1).f_globals["__name__"].startswith("peercron"):
            raise AttributeError(self.function.__name__)
        return self.function(*args)


def not_implemented(*_):
    raise NotImplementedError  # as in the proactor loop of Windows


def refuse_proc(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(("/proc", "/sys")):
        raise FileNotFoundError(2, "No such file or directory", arguments[0])


def become(platform):
    for name in (LIBRARIES + os.environ.get("LIBRARIES", "")).split():
        importlib.import_module(name)
    sys.modules["zoneinfo"].ZoneInfo("UTC")
    asyncio.new_event_loop().close()  # asyncio chooses its kind of loop by `sys.platform` on the first use
    if hasattr(os, "process_cpu_count"):
        os.process_cpu_count = os.cpu_count  # as `os` defines it where `sched_getaffinity` is missing
    os.supports_dir_fd.clear()
    importlib.reload(shutil)  # now it chooses the `rmtree` of Windows, which needs no `O_NONBLOCK`
    pair, family = socket.socketpair, socket.AF_UNIX
    socket.socketpair = lambda: pair(family)  # Windows has its own
    selector = sys.modules["selectors"].SelectSelector
    sys.modules["selectors"].DefaultSelector = selector
    os.statvfs = OnlyForLibraries(os.statvfs)
    for name in ("add_reader", "add_writer", "add_signal_handler"):
        setattr(asyncio.SelectorEventLoop, name, not_implemented)
    sys.modules.update(dict.fromkeys(MODULES.split()))
    for module, names in NAMES.items():
        for name in names.split():
            vars(module).pop(name, None)
    os.environ.setdefault("USER", "developer")  # without `pwd`, `getpass` needs it
    sys.addaudithook(refuse_proc)
    sys.platform = platform


if __name__ == "__main__":
    become(sys.argv[1])
    sys.path[0] = os.getcwd()
    if sys.argv[2] == "-m":
        sys.argv = sys.argv[3:]
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
    else:
        sys.argv = sys.argv[2:]
        runpy.run_path(sys.argv[0], run_name="__main__")
