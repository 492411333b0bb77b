"""Injects bursts of faults, which the seed decides. Each kind of fault has a letter.

- Network: p = isolated host, q = partition into two groups, a = cut in one direction, m = partial partition,
  n = delayed packets, b = broken connections, u = connection that is closed on one end only.
- Crashes: k = killed process, h = death between two callbacks, x = death right after a message, d = death in a disk
  operation, e = leader killed or isolated right after its election, g = dead guardian.
- l = power failures: the faults k, e, h, x and d then often lose unsynced data.
- Disk and process: f = full or failing disk, i = disks that stay full, also through restarts,
  w = slow disks, s = paused process.
- Operations: t = leadership transfer, o = orderly stop and start (SIGTERM), r = restart (SIGUSR2).
- Clients: v = connection of a lock's client that stalls and continues.
- Load: j = hundreds of jobs that are due at one instant.
- Data: y = copied data directory, with which a node is started a second time.
- Clocks: c = wall clock off by at most 0.4 s, z = wall clock far off.
- Capital letters: the faults of `--work workers`; see `workers/faults.py`.

The faults y and z never occur together with other faults. The fault j occurs alone and together with others.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.host import Host

EVERYTHING = "pqamnbuekhxdlfiwstorgczjyv" + "KTRBSGPAMNDXYEO"
#: Average pauses between two faults of a burst: from shorter than a recovery to longer than most leases.
PACES_S = (0.3, 1.0, 2.5, 7.0)
#: The faults p, q and m cut the network for a minimum time, chosen from these at random. When the burst ends, all cuts
#: end too, even if their minimum time is not over.
HOLDS_S = (0.0, 0.0, 4.0, 9.0, 14.0)
#: Types of messages after which a crash is most dangerous.
TELLING = ("response_vote", "request_vote", "next_node_idx", "append_entries", "prevote_ok", "timeout_now", "read_at")
#: The reserves of logs: none, one that is used up in seconds, and one that lasts.
RESERVES_BYTES = (0, 5_000, 1 << 30, 1 << 30)
#: Wall clocks without a fault are off by at most this.
SPREAD_MS = 300


class Faults:
    """Injects faults into a cluster.

    Args:
        cluster: the cluster.
        letters: the kinds of faults to inject, as one letter each.
        flood: called with a host to which clients shall send many requests at once, such as an isolated leader.
        more: letter -> a fault that the clients cause.
    """

    def __init__(
        self, cluster: Cluster, letters: str, flood: Callable[[Host], None], more: Mapping[str, Callable[[], object]]
    ) -> None:
        self._flood = flood
        self._held_until_s = 0.0
        self.cluster, self.rng, self.time = cluster, cluster.rng, cluster.time
        self.letters = letters
        self.count = 0
        self._faults: dict[str, Callable[[], object]] = {
            "p": self.isolate,
            "q": self.split,
            "e": self.strike_at_election,
            "a": self.cut_one_way,
            "m": self.cut_partly,
            "n": self.delay_packets,
            "b": self.break_connection,
            "u": self.forget_connection,
            "k": self.kill,
            "h": self.die_between_callbacks,
            "x": self.die_after_message,
            "d": self.die_in_disk,
            "f": self.fill_disk,
            "i": self.keep_disks_full,
            "w": self.slow_disks,
            "s": self.pause,
            "t": self.transfer,
            "o": self.stop_in_order,
            "r": lambda: self.stop_in_order(restart=True),
            "g": self.kill_guardian,
            "c": self.step_clock,
            **more,
        }

    def settle_hosts(self) -> None:
        """Give the clocks of all hosts small random errors, and most of their logs a reserve."""
        for host in self.cluster.hosts.values():
            if "i" in self.letters:
                host.disk.reserve_max = self.rng.choice(RESERVES_BYTES)
            host.rate = 1 + self.rng.uniform(-0.0098, 0.0098) * self.rng.choice((0, 1))
            host.wall_offset_ms = self.rng.randint(-SPREAD_MS, SPREAD_MS)

    def has(self, letter: str) -> bool:
        """Return whether bursts can contain this fault."""
        return letter in self._faults

    def burst(self, seconds: float) -> None:
        """Inject faults for a while, then end them all."""
        kinds = [letter for letter in self.letters if letter in self._faults]
        if not kinds:
            self.time.run(seconds)
            return
        chosen = self.rng.sample(kinds, min(len(kinds), self.rng.randint(2, 6)))
        pace_s = self.rng.choice(PACES_S)
        end_s = self.time.now_s + max(seconds, 5 * pace_s)
        self.cluster.note("burst", "".join(chosen), round(pace_s, 1))
        while self.time.now_s < end_s:
            self.time.run(self.rng.uniform(0.2, 1.8) * pace_s)
            self.inject(self.rng.choice(chosen))
        self.end()

    def inject(self, letter: str) -> None:
        self.count += 1
        self._faults[letter]()

    def clock_trouble(self) -> None:
        """Set one wall clock far off for a while, without any other fault."""
        host = self.rng.choice(list(self.cluster.hosts.values()))
        step_ms = self.rng.choice((-1, 1)) * self.rng.choice((1_500, 10_000, 300_000))
        self.cluster.note("clock far off", host.name, step_ms)
        self.count += 1
        before_ms, host.wall_offset_ms = host.wall_offset_ms, host.wall_offset_ms + step_ms
        self.time.run(self.rng.uniform(2, 15))
        host.wall_offset_ms = before_ms
        self.cluster.note("clock right", host.name)

    def end(self) -> None:
        """End all faults: restart dead nodes and repair the network."""
        self.cluster.note("calm")
        self.cluster.network.heal()
        self.cluster.after_send = None
        self.cluster.on_election = lambda _: None
        self._held_until_s = 0.0
        for host in self.cluster.hosts.values():
            host.disk.free()
            host.disk.repair()
            host.slow_s = 0.0
            host.power_loss = False
            host.wall_offset_ms = self.rng.randint(-SPREAD_MS, SPREAD_MS)
            if host.process is not None:
                host.process.loop.dies_in = None
                host.process.loop.go_on()
            host.start()

    def _up(self) -> list[Host]:
        return self.cluster.up

    def _one(self) -> Host | None:
        """Return a running host, often the leader."""
        leader = self.cluster.leader()
        if leader is not None and self.rng.random() < 0.4:
            return leader
        up = self._up()
        return self.rng.choice(up) if up else None

    def _power(self) -> bool:
        return "l" in self.letters and self.rng.random() < 0.7

    def _back_later(self, host: Host) -> None:
        delay_s = self.rng.choice((self.rng.uniform(0.001, 0.1), self.rng.uniform(0.1, 2.0), self.rng.uniform(1, 12)))
        self.time.after(delay_s, host.start)

    # Faults of the network.

    def _heals(self, chance: float) -> bool:
        """Return whether the caller must make no new cut, because the network already has cuts.

        Without cuts, the result is False. With cuts, it is True with the probability `chance`. When this
        method returns True, it also repairs the cuts if they have lasted long enough.
        """
        if self.cluster.network.cut.keys() <= self.cluster.network.lasting or self.rng.random() > chance:
            self._held_until_s = max(self._held_until_s, self.time.now_s + self.rng.choice(HOLDS_S))
            return False
        if self.time.now_s >= self._held_until_s:
            self.cluster.note("heal")
            self.cluster.network.heal()
        return True

    def isolate(self) -> None:
        if self._heals(0.6):
            return
        failing = [self.cluster.hosts[a] for a, _ in self.cluster.network.late if a in self.cluster.hosts]
        alone = self.rng.choice(failing) if failing and self.rng.random() < 0.5 else self._one()
        if alone is None:
            return
        self._part([alone])

    def split(self) -> None:
        """Cut the network between two groups of hosts. If it already has cuts, often make no new one."""
        if self._heals(0.6):
            return
        hosts = list(self.cluster.hosts.values())
        self._part(self.rng.sample(hosts, self.rng.randint(1, len(hosts) // 2)))

    def _part(self, some: list[Host]) -> None:
        """Cut the network between these hosts and all others."""
        self.cluster.note("part", " ".join(host.name for host in some))
        for a in some:
            for b in self.cluster.hosts.values():
                if b not in some:
                    self.cluster.network.block(a.name, b.name)
                    self.cluster.network.block(b.name, a.name)
        leader = self.cluster.leader()
        if leader in some and self.rng.random() < 0.5:
            self._flood(leader)

    def cut_one_way(self) -> None:
        a, b = self.rng.sample(list(self.cluster.hosts.values()), 2)
        self.cluster.note("cut one way", a.name, b.name)
        self.cluster.network.block(a.name, b.name)

    def cut_partly(self) -> None:
        if self._heals(0.5):
            return
        a, b = self.rng.sample(list(self.cluster.hosts.values()), 2)
        self.cluster.note("cut", a.name, b.name)
        self.cluster.network.block(a.name, b.name)
        self.cluster.network.block(b.name, a.name)

    def delay_packets(self) -> None:
        """Delay some of the packets between one host and another, or between one host and all others."""
        a, *others = self.rng.sample(list(self.cluster.hosts.values()), len(self.cluster.hosts))
        late = (self.rng.choice((0.05, 0.5)), self.rng.choice((0.2, 1.5)))
        for b in others if self.rng.random() < 0.5 else others[:1]:
            self.cluster.note("late packets", a.name, b.name, late)
            self.cluster.network.late[a.name, b.name] = late
            if len(others) > 1:
                self.cluster.network.late[b.name, a.name] = late

    def break_connection(self) -> None:
        a, b = self.rng.sample(list(self.cluster.hosts.values()), 2)
        self.cluster.note("break", a.name, b.name)
        self.cluster.network.reset(a.name, b.name)

    def forget_connection(self) -> None:
        a, b = self.rng.sample(list(self.cluster.hosts.values()), 2)
        self.cluster.note("forget", a.name, b.name)
        self.cluster.network.forget(a.name, b.name)

    # Other faults.

    def kill(self) -> None:
        up = self._up()
        if not up:
            return
        one = self._one()
        count = self.rng.choice((1, 1, 1, min(2, len(up)), len(up)))
        for host in [one] if count == 1 and one is not None else self.rng.sample(up, count):
            host.kill(power=self._power())
            self._back_later(host)

    def strike_at_election(self) -> None:
        """Isolate or kill the next leader right after its election."""
        delay_s = self.rng.choice((0.0, 1.0, 3.0)) * self.rng.uniform(0, self.cluster.network.latency_s[1])
        kills, power = self.rng.random() < 0.6, self._power()

        def strike(host: Host) -> None:
            if kills:
                host.kill(power=power)
                self._back_later(host)
            else:
                self._part([host])

        def elected(host: Host) -> None:
            self.cluster.on_election = lambda _: None
            self.time.after(delay_s, lambda: strike(host))

        self.cluster.on_election = elected

    def die_between_callbacks(self) -> None:
        host = self._one()
        if host is not None and host.process is not None:
            host.power_loss = self._power()
            host.process.loop.dies_in = self.rng.randint(1, 60)
            self._back_later(host)

    def die_after_message(self) -> None:
        """Kill a node that has sent a message of a certain type: at once, or at the end of the current callback."""
        kind, power, cluster = self.rng.choice(TELLING), self._power(), self.cluster
        at_once = self.rng.random() < 0.5
        victims = {host.name: host for host in self._up()}
        left = self.rng.randint(1, 3)

        def after_send(name: str, sent: str) -> None:
            nonlocal left
            host = victims.get(name)
            if sent != kind or host is None or host.process is None:
                return
            left -= 1
            if left > 0:
                return
            cluster.after_send = None
            host.power_loss = power
            self._back_later(host)
            if at_once:
                host.process.crash_here()
            host.process.loop.dies_in = 1

        cluster.after_send = after_send

    def die_in_disk(self) -> None:
        host = self._one()
        if host is None or host.process is None:
            return
        left, process = self.rng.randint(1, 12), host.process
        host.power_loss = self._power()

        def before(_: str) -> None:
            nonlocal left
            left -= 1
            if left == 0 and host.process is process:
                process.crash_here()

        host.disk.before = before
        self._back_later(host)

    def fill_disk(self) -> None:
        host = self._one()
        if host is not None:
            self.cluster.note("disk fault", host.name)
            if self.rng.random() < 0.5:
                host.disk.full = True
            else:
                host.disk.sync_fails = True
            self.time.after(self.rng.uniform(0.5, 6.0), lambda: self._empty_disk(host))

    def _empty_disk(self, host: Host) -> None:
        host.disk.full = host.disk.sync_fails = False

    def keep_disks_full(self) -> None:
        """Fill one disk or all, by bytes or by inodes, and free each after a while."""
        hosts, one = list(self.cluster.hosts.values()), self._one()
        for host in hosts if one is None or self.rng.random() < 0.3 else [one]:
            host.disk.fill(self.rng)
            self.cluster.note("disk full", host.name, host.disk.full, host.disk.lacks_inodes)
            self.time.after(self.rng.uniform(1.0, 30.0), host.disk.free)

    def slow_disks(self) -> None:
        slow_s = self.rng.choice((0.0, 0.003, 0.05, 0.4))
        hosts = list(self.cluster.hosts.values())
        for host in hosts if self.rng.random() < 0.5 else [self.rng.choice(hosts)]:
            self.cluster.note("slow disk", host.name, slow_s)
            host.slow_s = slow_s

    def pause(self) -> None:
        host = self._one()
        if host is not None:
            host.pause(self.rng.choice((0.05, 0.5, 2.0, 5.0, 9.0)))

    def transfer(self) -> None:
        leader = self.cluster.leader()
        if leader is None or leader.process is None or leader.process.node is None:
            return
        self.cluster.note("transfer", leader.name)
        node, to = leader.process.node, self.rng.choice((None, *self.cluster.addresses))
        leader.process.loop.call_soon(node.leadership.begin_hand_over, to)

    def stop_in_order(self, *, restart: bool = False) -> None:
        host = self._one()
        process = host.process if host is not None else None
        if host is None or process is None or not process.started or process.stopping:
            return
        self.cluster.note("restart" if restart else "stop", host.name)
        back_after_s = self.rng.uniform(0.1, 8)
        process.loop.call_soon(lambda: process.loop.create_task(host.stop(process, back_after_s, restart=restart)))

    def kill_guardian(self) -> None:
        host = self._one()
        if host is not None:
            host.kill_guardian()

    def step_clock(self) -> None:
        host = self.rng.choice(list(self.cluster.hosts.values()))
        step_ms = self.rng.choice((-1, 1)) * self.rng.choice((50, 150, 400))
        host.wall_offset_ms = max(-400, min(400, host.wall_offset_ms + step_ms))
        self.cluster.note("clock", host.name, host.wall_offset_ms)
