"""The lines with which `peercron snapshot restore` shows what it will do."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from peercron.cli.options import Options
from peercron.cli.output import print_data_line, print_labelled, print_line, print_record
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.snapshots import LostSlots, RestorePreview
    from peercron.system.text.time_zones import Zone

#: A list names this many slots. The JSON has more.
SLOTS_SHOWN_MAX: Final = 50


def print_dry_run(options: Options, preview: RestorePreview, *, paused: bool) -> None:
    """Print the preview as the result of the command. With -o name, that is the ids of the runs that would start."""
    if options.output == "name":
        for run_id in filter(None, [slot["run"] for slot in preview["starting"]["slots"]]):
            print_data_line(run_id)
    else:
        print_record(options, preview, _lines(options.zone, preview, paused=paused))


def print_before_restore(options: Options, preview: RestorePreview, *, paused: bool) -> None:
    """Print the preview for a person, where the question will be."""
    print_labelled(options, _lines(options.zone, preview, paused=paused), err=True)
    print_line("", err=True)


def print_after_result(options: Options, preview: RestorePreview, *, paused: bool) -> None:
    """Print the preview below the table with the result, whose first lines a script may read."""
    if options.output == "table":
        print_line("")
        print_labelled(options, _lines(options.zone, preview, paused=paused))


def _lines(zone: Zone, preview: RestorePreview, *, paused: bool) -> list[tuple[str, str]]:
    """Return labels and texts. A text is empty if there is nothing to say."""
    succeeded, not_started = preview["succeeded"]["count"], _listed(zone, preview["not_started"])
    why = "at_most_once: they may have started; `peercron run retry RUN` starts one"
    return [
        ("will run", _listed(zone, preview["starting"]) or "no past slot"),
        ("will not start", not_started and f"{not_started}\n{why}"),
        ("will not repeat", f"{counted(succeeded, 'slot')} with a known success" if succeeded else ""),
        ("will skip", "the slots from the snapshot until `peercron resume`" if paused else ""),
        ("secrets go back", "\n".join(map(_short, preview["secrets_going_back"]))),
        ("secrets vanish", "\n".join(map(_short, preview["secrets_vanishing"]))),
        *(("note", note) for note in preview["notes"]),
    ]


def _listed(zone: Zone, found: LostSlots) -> str:
    slots = found["slots"][:SLOTS_SHOWN_MAX]
    width = max((len(_short(each["job"])) for each in slots), default=0)
    lines = [
        f"{_short(each['job']):<{width}}  {zone.phrase(each['scheduled_for'])}  {each['run'] or '(a step, no ID yet)'}"
        for each in slots
    ]
    if more := found["count"] - len(slots):
        lines.append(f"and {more} more; `--dry-run -o json` lists more")
    return "\n".join(lines)


def _short(key: str) -> str:
    return key.removeprefix("default/")
