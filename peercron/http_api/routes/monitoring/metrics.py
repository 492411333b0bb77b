"""Route that returns the metrics in Prometheus or OpenMetrics format. This module also counts the HTTP requests.

Collecting the metrics takes about the same time for any number of jobs, runs or items. Encoding them runs in a thread.
The route needs no quorum, so a node that is cut off can still be monitored.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator

from aiohttp import web
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

from peercron.formats.api import cluster as api
from peercron.formats.api.endpoint import NoQuery
from peercron.http_api.endpoints import serves_response
from peercron.http_api.interfaces import CERTIFICATES, CLOCK, node_of
from peercron.metrics.families import by_one_label, counters, histograms
from peercron.metrics.node import all_metrics
from peercron.system.telemetry.counters import DISCONNECTED, Counters

#: Value of the label `route` for requests that match no route.
UNMATCHED = "unmatched"
#: HTTP status of a refused request -> value of the label `reason`.
REFUSED = {401: "unauthenticated", 403: "forbidden", 421: "misdirected"}


class MetricsRegistry(Collector):
    """Counts the callers that one server has refused, and writes the text of all metrics.

    Each server has a registry of its own, because one process may run several nodes. The number of series is bounded:
    there are only so many routes and methods, and six classes of status.
    """

    def __init__(self) -> None:
        #: Number of refused requests for each reason in REFUSED.
        self.refused: Counter[str] = Counter(dict.fromkeys(REFUSED.values(), 0))
        self._metrics: list[Metric] = []
        self._registry = CollectorRegistry(auto_describe=False)
        self._registry.register(self)
        ProcessCollector(registry=self._registry)

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics that `self.text()` has stored. prometheus_client calls this method to encode them."""
        yield from self._metrics

    def http_metrics(self, counted: Counters) -> list[Metric]:
        return [
            counters(
                "peercron_http_requests",
                "Requests over HTTP or the socket of an application, by class of status, such as 2xx. "
                f"The status is `{DISCONNECTED}` if the client "
                "disconnected before the response.",
                ("method", "route", "status"),
                counted.requests,
            ),
            counters(
                "peercron_http_refused_callers",
                "Requests that were refused because of their sender. The reason is `unauthenticated` (no valid access "
                "token), `forbidden` (not allowed) or `misdirected` (the node does not accept the Host header).",
                ("reason",),
                by_one_label(self.refused),
            ),
            histograms(
                "peercron_http_request_duration_seconds",
                "Duration of HTTP requests. Blocking reads and streams last as long as their client asked for.",
                ("method", "route"),
                counted.request_s,
            ),
        ]

    async def text(self, metrics: list[Metric], accept: str) -> tuple[bytes, str]:
        """Encode `metrics` in the format that `accept` selects. Return (text, content type)."""
        self._metrics = metrics
        encode, content_type = choose_encoder(accept)
        return await asyncio.to_thread(encode, self._registry), content_type


METRICS_REGISTRY: web.AppKey[MetricsRegistry] = web.AppKey("metrics_registry", MetricsRegistry)


@web.middleware
async def count_requests(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Count each request. This middleware is outside `handle_errors`, so it sees the status of error responses too."""
    clock, status = request.app[CLOCK], None
    started_s = clock.monotonic()
    try:
        response = await handler(request)
        status = response.status
        if response.status in REFUSED:
            request.app[METRICS_REGISTRY].refused[REFUSED[response.status]] += 1
        return response
    finally:
        method, route = _route_of(request)
        node_of(request).counters.count_request(method, route, status, clock.monotonic() - started_s)


def _route_of(request: web.Request) -> tuple[str, str]:
    resource = request.match_info.route.resource
    return (request.method, resource.canonical) if resource is not None else ("", UNMATCHED)


@serves_response(api.METRICS)
async def metrics(request: web.Request, _: NoQuery) -> web.Response:
    """Read all metrics of this node and of the cluster, for Prometheus. Needs no leader."""
    node, clock = node_of(request), request.app[CLOCK]
    found = all_metrics(node, clock.wall_ms(), request.app[CERTIFICATES])
    found += request.app[METRICS_REGISTRY].http_metrics(node.counters)
    text, content_type = await request.app[METRICS_REGISTRY].text(found, request.headers.get("Accept", ""))
    return web.Response(body=text, headers={"Content-Type": content_type})
