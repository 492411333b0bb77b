"""Checks the former names (`moved_from`) in a file of jobs against each other. No state is needed for that."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator

from peercron.core.reasons import coded


def flaws_of_moves(keys: Container[str], moves: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Yield the key of each job whose `moved_from` is invalid, with the reason. `keys` are the jobs of the file.

    A former name must be free, as in Terraform. Otherwise each `apply` would move a job again, as in a swap.
    """
    successors: dict[str, str] = {}
    for old, new in moves:
        if old in keys:
            yield new, coded("moved_from_in_use", old)
        elif successors.setdefault(old, new) != new:
            yield new, coded("moved_from_twice", successors[old], old)
