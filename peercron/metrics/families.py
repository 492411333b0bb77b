"""Builds Prometheus metric families from plain numbers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, TypeVar

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.utils import floatToGoString

from peercron.core.histogram import Histogram

#: The values of a sample's labels.
LabelValues = TypeVar("LabelValues", bound=tuple[str, ...])
MS_PER_S: Final = 1_000


def gauge(name: str, description: str, value: float | None) -> Metric:
    """Return a gauge without labels. It has no sample if this node does not know the value (None)."""
    family = GaugeMetricFamily(name, description)
    if value is not None:
        family.add_metric((), value)
    return family


def gauges(name: str, description: str, labels: Iterable[str], samples: Mapping[LabelValues, float]) -> Metric:
    """Return a gauge with one sample per combination of label values."""
    family = GaugeMetricFamily(name, description, labels=tuple(labels))
    for values, value in samples.items():
        family.add_metric(values, value)
    return family


def counter(name: str, description: str, value: float) -> Metric:
    """Return a counter without labels. prometheus-client adds `_total` to its name."""
    return CounterMetricFamily(name, description, value=value)


def counters(name: str, description: str, labels: Iterable[str], samples: Mapping[LabelValues, float]) -> Metric:
    """Return a counter with one sample per combination of label values."""
    family = CounterMetricFamily(name, description, labels=tuple(labels))
    for values, value in samples.items():
        family.add_metric(values, value)
    return family


def by_one_label(counts: Mapping[str, float]) -> dict[tuple[str], float]:
    """Convert a mapping to the samples of a metric with one label."""
    return {(value,): count for value, count in counts.items()}


def histograms(
    name: str, description: str, labels: Iterable[str], samples: Mapping[LabelValues, Histogram], *, per_s: int = 1
) -> Metric:
    """Return a histogram in seconds. `per_s`: 1 if the values were measured in seconds, 1000 for milliseconds."""
    family = HistogramMetricFamily(name, description, labels=tuple(labels))
    for values, measured in samples.items():
        family.add_metric(values, _buckets(measured, per_s), measured.sum / per_s)
    return family


def histogram(name: str, description: str, measured: Histogram, *, per_s: int = 1) -> Metric:
    """Return a histogram in seconds, without labels."""
    return histograms(name, description, (), {(): measured}, per_s=per_s)


def _buckets(measured: Histogram, per_s: int) -> list[tuple[str, float]]:
    """Return for each bucket its upper bound, and the number of all values up to this bound."""
    total, buckets = 0, []
    for bound, count in zip((*measured.bounds, float("inf")), measured.counts, strict=True):
        total += count
        buckets.append((str(floatToGoString(bound / per_s)), float(total)))  # type: ignore[no-untyped-call]
    return buckets
