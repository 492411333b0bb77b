"""Calls and queue items in programs that were written for release 0.5.0."""

import pytest

import peercron
from peercron.core.commands.message_queues import PutItem, PutQueue
from peercron.testing import LocalCluster

STARTS = []


@pytest.fixture(autouse=True)
def _no_starts():
    STARTS.clear()


class Import(peercron.Job):
    queue = "files"
    retry = {"max": 1}  # noqa: RUF012

    def run(self, ctx):
        STARTS.append(ctx.item)
        if len(STARTS) < ctx.item:
            raise OSError("not yet")


@pytest.mark.parametrize(("needed", "starts", "dead"), [(4, 4, []), (20, 20, []), (21, 20, [21])])
def test_the_limit_of_a_queue_counts_for_plain_items(needed, starts, dead):
    with LocalCluster(Import) as cluster:
        cluster._do(PutQueue("default", "files", visibility_ms=30_000, max_attempts=10))
        cluster._do(PutItem("default", "files", b"%d" % needed))
        cluster.advance("1d")
        assert (len(STARTS), cluster.queued("files"), cluster.queued("files.dead")) == (starts, [], dead)


def test_a_job_that_takes_dead_letters_keeps_to_its_retries():
    class Salvage(Import):
        queue = "files.dead"

    with LocalCluster(Import, Salvage) as cluster:
        cluster._do(PutItem("default", "files", b"99"))
        cluster.advance("1d")
        assert len(STARTS) == 3, "the two starts before count too"
