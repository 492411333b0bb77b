"""Compatibility shim that runs lock_watchdog.py, which was named watchman.py in release 0.2.0.

A `peercron lock acquire` process of 0.2.0 may still be waiting during an upgrade. It starts this file when it gets its
lock. Remove the file in the release after 0.3.0.
"""

import runpy
from pathlib import Path

if __name__ == "__main__":
    runpy.run_path(str(Path(__file__).with_name("lock_watchdog.py")), run_name="__main__")
