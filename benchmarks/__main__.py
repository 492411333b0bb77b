"""Makes the measurements of docs/benchmarks.md one after the other, and writes that page and the README's figures.

    python -m benchmarks --check         # says what is left to measure, and what this machine lacks for it
    python -m benchmarks                 # about an hour on a quiet machine, as root; goes on after an interruption
    python -m benchmarks --again cron    # repeats one measurement

docs/benchmark-programs.md has the rules.
"""

from __future__ import annotations

import argparse
import signal
import sys
from pathlib import Path

from benchmarks.suite import page, programs, results
from benchmarks.suite.measurements import MEASUREMENTS, RELEASE_BEFORE, Measurement, lacking
from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed
from peercron.version import __version__

NAMES = [each.name for each in MEASUREMENTS]


def present_origin(*, tiny: bool) -> results.Origin:
    return results.Origin(
        code=results.digest_of(THIS_CHECKOUT / "peercron"),
        version=__version__,
        release_before=RELEASE_BEFORE.name,
        machine=results.this_machine(),
        tiny=tiny,
    )


def plan(options: argparse.Namespace, origin: results.Origin) -> list[Measurement]:
    """Return the measurements that are left. Raises BenchmarkFailed if they cannot join the kept ones or cannot run."""
    kept = results.load(options.results, [name for name in NAMES if not (options.again and name in options.names)])
    results.require_origin(kept, origin)
    left = [each for each in MEASUREMENTS if each.name in options.names and each.name not in kept]
    duration = "" if origin.tiny else f", about {sum(each.seconds for each in left) / 60:.0f} minutes"
    print(f"{len(kept)} results are in {options.results}; {len(left)} to measure{duration}", flush=True)
    if reasons := lacking(left):
        raise BenchmarkFailed("\n  ".join(["cannot measure on this machine:", *reasons]))
    return left


def measure(left: list[Measurement], origin: results.Origin, folder: Path) -> None:
    """Save the result of each measurement. One that fails does not hold up the others."""
    folder.mkdir(parents=True, exist_ok=True)
    for each in left:
        (folder / f"{each.name}.json").unlink(missing_ok=True)
    for number, each in enumerate(left, start=1):
        print(f"{number}/{len(left)} {each.name}: ", end="", flush=True)
        try:
            result = programs.measure(each, origin, folder / f"{each.name}.log")
        except BenchmarkFailed as error:
            print(error, flush=True)
            continue
        if present_origin(tiny=origin.tiny).code != origin.code:
            raise BenchmarkFailed(
                "cannot keep the result: peercron/ has changed; undo that, or begin anew with --again"
            )
        results.save(folder, each.name, result)
        print(f"{result.seconds:.0f} s; the machine was {result.busy_percent:.0f} % busy before", flush=True)


def write_pages(found: dict[str, results.Result], options: argparse.Namespace) -> None:
    origin = found[NAMES[0]].origin
    results.require_origin(found, origin)
    if origin.code != present_origin(tiny=origin.tiny).code:
        print("note: peercron/ has changed since these results were measured")
    scratch = options.page or (options.results / "benchmarks.md" if origin.tiny else None)
    target = scratch or THIS_CHECKOUT / "docs" / "benchmarks.md"
    target.write_text(page.render(found), encoding="utf-8")
    print(f"wrote {target}")
    if not scratch:
        readme = THIS_CHECKOUT / "README.md"
        readme.write_text(page.into_readme(readme.read_text(encoding="utf-8"), found), encoding="utf-8")
        print(f"wrote the figures of {readme}")


def run(options: argparse.Namespace) -> None:
    if not options.render:
        origin = present_origin(tiny=options.tiny)
        left = plan(options, origin)
        if options.check:
            print("this machine has all that they need")
            return
        measure(left, origin, options.results)
    found = results.load(options.results, NAMES)
    if missing := [name for name in options.names if name not in found]:
        raise BenchmarkFailed(f"cannot write the page: no result for {', '.join(missing)}; measure again to go on")
    if len(found) == len(NAMES):
        write_pages(found, options)
    else:
        print(f"the page still needs {', '.join(name for name in NAMES if name not in found)}")
    if objecting := [name for name, result in found.items() if result.status]:
        raise BenchmarkFailed(f"the figures of {', '.join(objecting)} show a fault; see the logs in {options.results}")


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="NAME", default=NAMES, help=f"only these of: {', '.join(NAMES)}")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true", help="only check the prerequisites")
    mode.add_argument("--render", action="store_true", help="only write the page, from the kept results")
    mode.add_argument("--again", action="store_true", help="first delete the results of these measurements, or of all")
    parser.add_argument(
        "--tiny", action="store_true", help="try the programs with tiny sizes; the manual stays as it is"
    )
    parser.add_argument("--results", type=Path, metavar="FOLDER", help="for results and logs (benchmarks/results/full)")
    parser.add_argument(
        "--page", type=Path, metavar="FILE", help="write this file instead of the manual and the README"
    )
    options = parser.parse_args(arguments)
    if unknown := [name for name in options.names if name not in NAMES]:
        parser.error(f"there is no measurement {unknown[0]}; choose from {', '.join(NAMES)}")
    options.results = options.results or THIS_CHECKOUT / "benchmarks" / "results" / ("tiny" if options.tiny else "full")
    try:
        run(options)
    except (BenchmarkFailed, OSError) as error:
        print(error, file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("interrupted: finished results are kept; to go on, repeat the command without --again", file=sys.stderr)
        return 130
    return 0


if __name__ == "__main__":
    # A shell starts a background command with SIGINT ignored, which the programs would inherit.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
