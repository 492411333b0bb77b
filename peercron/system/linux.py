"""Linux system calls, most of which Python's standard library does not have.

Some of the functions are best-effort: they raise no error if the kernel refuses the call.

A Python that was built for old systems lacks `os.pidfd_open`, `signal.pidfd_send_signal` and `os.memfd_create`, even
where the kernel has these calls. The builds of conda-forge are an example. This module then makes the calls itself.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import signal
import sys

PR_SET_PDEATHSIG = 1
PR_SET_NAME = 15
PR_SET_CHILD_SUBREAPER = 36
MCL_CURRENT = 1
MCL_ONFAULT = 4
CLONE_FILES = 0x400
MFD_CLOEXEC = 1
FALLOC_FL_KEEP_SIZE = 1
#: The `f_type` of btrfs, bcachefs and ZFS. It is the first field of `struct statfs`, which fits into STATFS_BYTES.
COPY_ON_WRITE, STATFS_BYTES = frozenset({0x9123683E, 0xCA451A4E, 0x2FC12FC1}), 256
AT_FDCWD, AT_SYMLINK_NOFOLLOW, AT_NO_AUTOMOUNT, STATX_BTIME = -100, 0x100, 0x800, 0x800
#: The size of `struct statx`, and the offset of its `stx_btime`. Both are the same on all architectures.
STATX_BYTES, STATX_BTIME_OFFSET = 256, 80
#: Numbers of system calls. They are the same on all architectures but Alpha and MIPS.
SYS_PIDFD_SEND_SIGNAL, SYS_PIDFD_OPEN = 424, 434
#: Number of memfd_create for 64-bit processes. It is needed because glibc before 2.27 has no wrapper for this call.
SYS_MEMFD_CREATE = {"x86_64": 319, "aarch64": 279, "ppc64le": 360, "s390x": 350}

# The scheduler for development imports this module on other systems, but calls only `birth_time_ns`.
if sys.platform == "linux":
    _libc = ctypes.CDLL(None, use_errno=True)


def become_subreaper() -> None:
    """Let this process, and not init, adopt its orphaned descendants. Forked children do not inherit this setting.
    Raises OSError.
    """
    if _libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot become a child subreaper")


def die_with_parent(signum: int | None = None) -> None:
    """Let the kernel send a signal to this process when its parent dies. The default is SIGKILL.

    Switching to another user clears this setting, so call this function after the switch.
    """
    _libc.prctl(PR_SET_PDEATHSIG, int(signal.SIGKILL if signum is None else signum), 0, 0, 0)


def set_name(name: str) -> None:
    """Set the name that `ps -o comm` and `top` show (at most 15 bytes)."""
    _libc.prctl(PR_SET_NAME, ctypes.c_char_p(name.encode()), 0, 0, 0)


def lock_memory() -> None:
    """Keep this process's memory, including its code, in RAM. Does nothing if this process lacks the privilege.

    The guardian must be able to kill in time even while the disk that holds its code hangs.
    """
    # MCL_ONFAULT leaves out the pages that were never used. Free-threaded Python reserves 1 GiB of them.
    if _libc.mlockall(MCL_CURRENT | MCL_ONFAULT) != 0:
        return
    # Code that has not run yet must be read from the disk now.
    with contextlib.suppress(OSError), open("/proc/self/maps", "rb") as maps:
        for addresses, _, _, _, inode, *_ in map(bytes.split, maps.readlines()):
            if inode != b"0":
                start, end = (int(address, 16) for address in addresses.split(b"-"))
                _libc.mlock(ctypes.c_void_p(start), ctypes.c_size_t(end - start))


def unshare_files() -> bool:
    """Give the calling thread its own copy of the table of open files. Returns whether the kernel allows it."""
    return int(_libc.unshare(CLONE_FILES)) == 0


def set_oom_score(score: str) -> str | None:
    """Set oom_score_adj: how early the kernel kills this process when memory runs out.

    Returns the old value, or None if nothing changed. Lowering the value needs a privilege, except to undo an increase.
    """
    try:
        descriptor = os.open("/proc/self/oom_score_adj", os.O_RDWR | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        old = os.read(descriptor, 16).decode().strip()
        os.pwrite(descriptor, score.encode(), 0)
    except OSError:
        return None
    else:
        return old
    finally:
        os.close(descriptor)


def file_in_memory(content: bytes, name: str = "peercron-input") -> int:
    """Create an anonymous in-memory file that holds `content`, and return its descriptor.

    A command that gets it as standard input can reopen it as /dev/stdin, even if it runs as another user.
    """
    descriptor = _memfd_create(name)
    with open(descriptor, "wb", closefd=False) as file:
        file.write(content)
    os.lseek(descriptor, 0, os.SEEK_SET)
    return descriptor


def _memfd_create(name: str) -> int:
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    if hasattr(_libc, "memfd_create"):
        return _checked(_libc.memfd_create(name.encode(), MFD_CLOEXEC))
    number = SYS_MEMFD_CREATE.get(os.uname().machine) if ctypes.sizeof(ctypes.c_void_p) == 8 else None
    return _syscall(number, name.encode(), MFD_CLOEXEC)


def birth_time_ns(path: str) -> int:
    """Return when the file or the link was created, or 0 if the system does not tell."""
    if sys.platform != "linux" or not hasattr(_libc, "statx"):
        return 0
    status = ctypes.create_string_buffer(STATX_BYTES)
    failed = _libc.statx(AT_FDCWD, os.fsencode(path), AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT, STATX_BTIME, status)
    if failed or not ctypes.c_uint32.from_buffer(status).value & STATX_BTIME:
        return 0
    seconds = ctypes.c_int64.from_buffer(status, STATX_BTIME_OFFSET).value
    return seconds * 10**9 + ctypes.c_uint32.from_buffer(status, STATX_BTIME_OFFSET + 8).value


def allocate_keeping_size(descriptor: int, offset: int, length: int) -> None:
    """Allocate disk space for this range of a file, also behind its end, and leave its size. Raises OSError."""
    call = _libc.fallocate64 if hasattr(_libc, "fallocate64") else _libc.fallocate  # musl has only 64-bit offsets
    _checked(call(descriptor, FALLOC_FL_KEEP_SIZE, ctypes.c_int64(offset), ctypes.c_int64(length)))


def is_copy_on_write(descriptor: int) -> bool:
    """Return whether the file system of an open file needs free space even to write into allocated blocks."""
    status = ctypes.create_string_buffer(STATFS_BYTES)
    return _libc.fstatfs(descriptor, status) == 0 and ctypes.c_uint32.from_buffer(status).value in COPY_ON_WRITE


def pidfd_open(pid: int) -> int:
    """Return a descriptor that means this process, even after its pid is reused. Raises OSError."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _syscall(SYS_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(descriptor: int, signum: int) -> None:
    """Send a signal to the process of a descriptor from `pidfd_open`. Raises OSError."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(descriptor, signum)
    else:
        _syscall(SYS_PIDFD_SEND_SIGNAL, descriptor, signum, 0, 0)


def _syscall(number: int | None, *arguments: int | bytes) -> int:
    """Make a system call, and return its result. Raises OSError, with ENOSYS if the call's number is unknown here."""
    if number is None or os.uname().machine.startswith(("alpha", "mips")):
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    # `syscall` reads whole words, and ctypes would pass an int as half of one.
    words = (ctypes.c_long(each) if isinstance(each, int) else each for each in (number, *arguments))
    return _checked(_libc.syscall(*words))


def _checked(result: int) -> int:
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result


def close_all_but(*kept: int) -> None:
    """Close all descriptors except `kept`. If this thread has its own table of open files, only that table is affected.

    A shepherd must not keep the guardian's sockets open, or their peers would not notice that the guardian has died.
    """
    for descriptor in map(int, os.listdir("/proc/thread-self/fd")):
        if descriptor not in kept:
            with contextlib.suppress(OSError):  # `listdir` also lists its own descriptor, which is closed by now
                os.close(descriptor)
