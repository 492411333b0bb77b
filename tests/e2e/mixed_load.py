"""Clients that use state, locks, semaphores and queues at once, with the models that their histories must fit."""

from __future__ import annotations

import threading
from collections.abc import Sequence

from tests.e2e.processes import Node
from tests.e2e.random_operations.locks import DELAYED, MUTEX, SEMAPHORE, Locks
from tests.e2e.random_operations.queues import Queues
from tests.e2e.random_operations.shared_state import Counters, Registers
from tests.e2e.recorded_clients import Client, History
from tests.linearizable import FIFO, REGISTER, Lock, Model

CLIENTS = 16
#: Longest pause of a client between two operations.
PACE_S = 0.03
#: Kind of operations -> the model that their history must fit.
MODELS: dict[str, Model] = {"register": REGISTER, "lock": Lock(), "semaphore": Lock(SEMAPHORE.permits), "queue": FIFO}


class MixedLoad:
    """A number of clients, spread evenly over the nodes. Each uses state, locks, semaphores and queues.

    >>> with MixedLoad(cluster.nodes) as load:      # doctest: +SKIP
    ...     time.sleep(60)                          # doctest: +SKIP
    >>> load.history.size                           # doctest: +SKIP
    """

    def __init__(self, nodes: Sequence[Node], clients: int = CLIENTS) -> None:
        self.history = History()
        self._stopped = threading.Event()
        self._clients = [
            Client(nodes, i % len(nodes), f"c{i}", self.history, self._stopped, PACE_S) for i in range(clients)
        ]
        for client in self._clients:
            registers, counters, queues = Registers(client), Counters(client), Queues(client)
            mutexes, delayed, semaphores = Locks(client, MUTEX), Locks(client, DELAYED), Locks(client, SEMAPHORE)
            client.actions = [*[registers.act] * 3, counters.act, *[queues.act] * 3]
            client.actions += [*[mutexes.act] * 2, delayed.act, *[semaphores.act] * 2]

    def __enter__(self) -> MixedLoad:
        for client in self._clients:
            client.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._stopped.set()
        for client in self._clients:
            client.join()
