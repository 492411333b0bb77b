"""Search for an order of the operations that explains their results: the algorithm of Wing, Gong and Lowe."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from math import inf
from typing import Any, Protocol

from tests.linearizable.history import Operation, Undecided, Violation, by_key, since, until

#: Maximum number of model steps in one search. A valid history needs a few steps for each operation.
STEPS_MAX = 3_000_000


class Model(Protocol):
    """The behaviour of one key. States must be hashable."""

    @property
    def initial_state(self) -> Any: ...

    @property
    def any_state(self) -> Any:
        """An unknown state, which stands for every possible state."""
        ...

    def step(self, state: Any, operation: Operation, /) -> Any | None:
        """Return the state after the operation.

        None: in this state, the operation cannot have had its result. If the operation has no response, None means that
        it has no effect in this state.
        """
        ...

    def rank(self, operation: Operation, /) -> int | None:
        """Return a number that orders the operations: a later one never has a smaller number. None: this operation has
        no number.
        """
        ...

    def required_number(self, operation: Operation, /) -> int | None:
        """Return the revision or token that a state must have so that the operation can change it. None: any state."""
        ...

    def numbers_of(self, state: Any, /) -> tuple[float, float]:
        """Return the smallest and largest revision or token that this state may have."""
        ...

    def refine(self, history: Sequence[Operation], /) -> list[Operation]:
        """Return the history without the unanswered operations that left no trace.

        The model may also add to an unanswered operation what the responses to other operations reveal about it.
        """
        ...


def check(history: Iterable[Operation], model: Model, *, steps_max: int = STEPS_MAX) -> Violation | None:
    """Return the violation of the first key whose history is not linearizable. None: there is no such key.

    Raises:
        Undecided: a search needs more than `steps_max` steps.
    """
    for key, part in by_key(history).items():
        refined = model.refine(part)
        if not Search(refined, model, model.initial_state, steps_max).succeeds():
            return violation(key, part, refined, model, steps_max)
    return None


def violation(
    key: Hashable, part: Sequence[Operation], refined: Sequence[Operation], model: Model, steps_max: int
) -> Violation:
    """Find the shortest part that is not linearizable. Binary search finds it, because further operations never make a
    wrong part linearizable.
    """

    def bad(window: Sequence[Operation], state: Any) -> bool:
        return not Search(window, model, state, steps_max).succeeds()

    ends = sorted({o.ret for o in refined if o.ret is not None})
    last = first_true(range(len(ends)), lambda i: bad(until(refined, ends[i]), model.initial_state))
    window = until(refined, ends[last])
    calls = sorted({o.call for o in window})
    # Drop as many of the first operations as possible. The rest must still be wrong, whatever the state before it was.
    # `first_true` finds the smallest number, so the numbers are negative: -3 means that the rest starts at `calls[3]`.
    # 1 means that the window is wrong only because the key began in its initial state. Then nothing is dropped.
    latest = first_true(range(1 - len(calls), 2), lambda i: i > 0 or bad(since(window, calls[-i]), model.any_state))
    if latest <= 0:
        window = since(window, calls[-latest])
    shown = {(o.client, o.kind, o.call) for o in window}
    return Violation(key, tuple(o for o in part if (o.client, o.kind, o.call) in shown), from_start=latest > 0)


def first_true(numbers: range, condition: Callable[[int], bool]) -> int:
    """Return the first number that meets the condition. All later numbers must meet it, too."""
    return numbers[bisect_left(numbers, True, key=condition)]


#: An operation that may come next in the order: (state of the model after it, whether it has a response, its index in
#: `Search._answered` or `Search._lost`).
Choice = tuple[Any, bool, int]


@dataclass(frozen=True, slots=True)
class Progress:
    """A state of the search: the operations that are already ordered, and the state of the model after them."""

    state: Any
    #: Index of the first answered operation that is not ordered yet.
    first: int = 0
    #: A bit for each answered operation, beginning with `first`. It is set if the operation is ordered.
    done: int = 0
    #: A bit for each ordered operation without a response.
    used: int = 0
    #: The lowest rank (see `Model.rank`) of the answered operations that are not ordered yet. The value is not the rank
    #: itself, but its index in `Search._order`.
    lowest: int = 0

    def advanced(self, state: Any, answered: bool, i: int) -> Progress:
        """Return the progress after one more operation. `lowest` is still the old one: the caller must update it."""
        if not answered:
            return Progress(state, self.first, self.done, self.used | 1 << i, self.lowest)
        first, done = self.first, self.done | 1 << (i - self.first)
        while done & 1:
            first, done = first + 1, done >> 1
        return Progress(state, first, done, self.used, self.lowest)


class Search:
    """Searches for an order of one key's operations that explains all their results.

    `history` has these operations, sorted by the times of their calls.
    """

    def __init__(self, history: Sequence[Operation], model: Model, state: Any, steps_max: int) -> None:
        self._model, self._state, self._steps_max = model, state, steps_max
        self._answered = [o for o in history if o.ret is not None]
        self._lost = [o for o in history if o.ret is None]
        self._ends = [o.ret if o.ret is not None else inf for o in self._answered]
        self._ranks = [model.rank(o) for o in self._answered]
        self._left = Counter(rank for rank in self._ranks if rank is not None)
        self._order = sorted(self._left)
        self._sort_lost()
        self.steps = 0

    def _sort_lost(self) -> None:
        """Sort the operations without a response by when the search tries them.

        - `_at_need`: operations that need a certain revision or token. They are tried in states that may have it.
        - `_at_rank`: operations with the same rank (see `Model.rank`) as an answered operation. They are tried while
          this is the lowest rank of the answered operations that are not in the order yet.
        - `_at_any_time`: the others. They are tried at every step.

        Equal operations are interchangeable. So they form a group, and only the first unused one of a group is tried.
        """
        groups: dict[Hashable, list[int]] = defaultdict(list)
        for i, o in enumerate(self._lost):
            groups[o.kind, o.argument, o.result].append(i)
        self._at_any_time: list[list[int]] = []
        self._at_rank: dict[float | None, list[list[int]]] = defaultdict(list)
        at_need: list[tuple[int, list[int]]] = []
        for group in groups.values():
            first = self._lost[group[0]]
            if (need := self._model.required_number(first)) is not None:
                at_need.append((need, group))
            elif (rank := self._model.rank(first)) in self._left:
                self._at_rank[rank].append(group)
            else:
                self._at_any_time.append(group)
        at_need.sort()
        self._needs = [need for need, _ in at_need]
        self._at_need = [group for _, group in at_need]

    def succeeds(self) -> bool:
        """Return whether some order explains all results. Operations without a response may be left out."""
        progress = Progress(self._state)
        # The progresses that were tried: (`state`, `first`, `done`) -> their values of `used`. A new progress is
        # skipped if it has used all operations that a tried one with the same key had used. It has no other operations
        # left than the tried one, so it cannot get further.
        tried: dict[Hashable, list[int]] = {(progress.state, progress.first, progress.done): [0]}
        # A tuple for each operation that is in the order so far: the progress before the operation, the choices that
        # can still be tried in its place, and the rank of the operation. None: it has no rank or no response.
        stack: list[tuple[Progress, Iterator[Choice], int | None]] = []
        choices = self._choices(progress)
        while progress.first < len(self._answered):
            for after, answered, i in choices:
                then = progress.advanced(after, answered, i)
                before = tried.setdefault((then.state, then.first, then.done), [])
                if any(mask & ~then.used == 0 for mask in before):
                    continue
                before.append(then.used)
                rank = self._ranks[i] if answered else None
                stack.append((progress, choices, rank))
                progress = then if rank is None else replace(then, lowest=self._taken(rank, progress.lowest))
                choices = self._choices(progress)
                break
            else:
                if not stack:
                    return False
                progress, choices, rank = stack.pop()
                if rank is not None:
                    self._left[rank] += 1
        return True

    def _choices(self, progress: Progress) -> Iterator[Choice]:
        """Yield the operations that may come next, with the state after each."""
        found, end = self._next_answered(progress)
        lowest_rank = self._order[progress.lowest] if progress.lowest < len(self._order) else inf
        changing = []
        for i in found:
            rank = self._ranks[i]
            if rank is None or rank <= lowest_rank:
                after = self._step(progress.state, self._answered[i])
                if after == progress.state:  # the operation changes nothing, so no other choice can be better
                    yield after, True, i
                    return
                if after is not None:
                    changing.append((after, True, i))
        yield from changing
        low, high = self._model.numbers_of(progress.state)
        needed = self._at_need[bisect_left(self._needs, low) : bisect_right(self._needs, high)]
        tried_kinds = set()
        for group in chain(self._at_rank.get(lowest_rank, ()), needed, self._at_any_time):
            unused = next((i for i in group if not progress.used >> i & 1), None)
            if unused is None or (lost := self._lost[unused]).call > end:
                continue
            if lost.interchangeable_from <= end:
                if lost.kind in tried_kinds:
                    continue
                tried_kinds.add(lost.kind)
            if (after := self._step(progress.state, lost)) is not None:
                yield after, False, unused

    def _next_answered(self, progress: Progress) -> tuple[list[int], float]:
        """Find the answered operations that can be the next one in the order.

        An operation cannot be the next one if it was called after the response of another operation that is not in the
        order yet.

        Returns:
            the indices of these operations, and the time of the earliest response among the operations that are not in
            the order yet.
        """
        found, end = [], inf
        for i in range(progress.first, len(self._answered)):
            if self._answered[i].call > end:
                break
            if not progress.done >> (i - progress.first) & 1:
                found.append(i)
                end = min(end, self._ends[i])
        return [i for i in found if self._answered[i].call <= end], end

    def _step(self, state: Any, operation: Operation) -> Any | None:
        self.steps += 1
        if self.steps > self._steps_max:
            raise Undecided(
                f"{operation.key}: {len(self._answered)} operations with a response and {len(self._lost)} without one"
                f" are still undecided after {self._steps_max} steps"
            )
        return self._model.step(state, operation)

    def _taken(self, rank: int, lowest: int) -> int:
        """Note that one more operation of this rank is in the order. Return the new value of `Progress.lowest`."""
        self._left[rank] -= 1
        while lowest < len(self._order) and not self._left[self._order[lowest]]:
            lowest += 1
        return lowest
