"""The finding of `peercron doctor` about the clock of this host."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.limits import CLOCK_BOUND_MS
from peercron.system.telemetry.counters import Gauges
from peercron.views.findings import Finding, critical, warning


def clock_findings(where: str, gauges: Gauges) -> Iterator[Finding]:
    """Yield a finding if the clock of this host differs too much from the others."""
    off_ms = gauges.deviation_ms
    reference, effect = "the median of all clocks", "so the node should not lead, and cannot run jobs in mode slice"
    if len(gauges.offsets_ms) == 1:  # two clocks have no useful median, so report how far they are apart
        (peer, offset_ms), *_ = gauges.offsets_ms.items()
        off_ms, reference = -round(offset_ms), f"the clock of {peer}"
        effect = "so jobs in mode slice may stop on one or both nodes"
    what = f"the clock is {off_ms:+} ms off {reference}; the limit is {CLOCK_BOUND_MS} ms"
    advice = "check the time service of the host: chronyc tracking, or timedatectl"
    if abs(off_ms) > CLOCK_BOUND_MS:
        yield critical("clock_off", where, f"{what}, {effect}", advice)
    elif abs(off_ms) > CLOCK_BOUND_MS // 2:
        yield warning("clock_off", where, what, advice)
