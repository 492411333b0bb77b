"""Findings of `peercron doctor` about this node. Those about the cluster are in `peercron.core.doctor`."""
