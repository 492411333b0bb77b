"""Finds probable mistakes: in this node for `peercron doctor`, and in a new job for its preview.

The findings about the cluster are in `peercron.doctor.cluster`.
"""
