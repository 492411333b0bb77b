"""Plays random stories of two teams. Each team's answers and rows must be the same without the other team."""

from __future__ import annotations

import gc
import sys
from argparse import ArgumentParser
from multiprocessing import Pool

from tests.teams.story import failure_of


def main() -> int:
    parser = ArgumentParser(prog="python -m tests.teams", description=__doc__)
    parser.add_argument("--seeds", type=int, default=500, help="how many seeds to play (default: 500)")
    parser.add_argument("--seed", type=int, help="play only this seed")
    options = parser.parse_args()
    seeds, failed = range(options.seeds) if options.seed is None else [options.seed], 0
    with Pool(initializer=gc.set_threshold, initargs=(100_000,)) as pool:
        for failure in filter(None, pool.imap(failure_of, seeds)):
            failed += 1
            sys.stdout.write(failure)
    sys.stdout.write(f"{len(seeds) - failed} of {len(seeds)} seeds passed\n")
    return min(failed, 1)


if __name__ == "__main__":
    sys.exit(main())
