"""Runs a node like `python -m peercron`, but the members compare their states every few seconds."""

import runpy

from peercron.node.replication import early_snapshots, state_comparison

if __name__ == "__main__":
    state_comparison.COMPARE_EVERY_S = state_comparison.RECHECK_EVERY_S = 0
    early_snapshots.STOP_S = 15  # the test needs the snapshot, also on a starved machine
    runpy.run_module("peercron", run_name="__main__")
