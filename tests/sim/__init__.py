"""Simulators: the real consensus, and whole nodes, on a virtual clock, network and disk.

`python -m tests.sim --help` lists the kinds of work. The docstring of each folder in `nodes` describes one. A mutant
has a fixed scene; with `--exhaustive`, the fixture `any_seed` plays that scene with ten more seeds.
"""
