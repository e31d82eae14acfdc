"""Search for a serial order in which each read returns the write that it is known to have seen.

A step is a transaction, or its start or its end (see `search.py`); for the checker `sequential` it
is a single operation. Steps, keys and written values are numbered, and lists are indexed by these
numbers.

Steps are appended to the order one by one. The *goal* is the remaining step that ended first. Any
other step is appended only when the goal waits for it, directly or indirectly. A step waits for its
predecessors, and may overwrite a value only after all its readers. Steps that wait for each other
show that some writes were put in the wrong order. The search learns that, undoes the last of these
writes and goes on, as a SAT solver does. It rarely has to undo more than the steps that overlap the
goal in time, so its time is about linear if few steps overlap.

For example, A and B write a key, and C reads A's value but must follow B. If the search puts A
first, then B waits for the reader C, which waits for B. The *choice* "A before B" has caused this
deadlock. It is remembered as a *conflict*, which makes A wait for B in the next attempt.
"""

import itertools
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from splitbrain.core.columns import Integers, lengths_to_offsets, order_by

Choices = Collection[tuple[int, int]]
"""Pairs of writers of one key. The search chose to put the first before the second."""

_CHOICES_PER_STEP = 8
"""Examining this many choices costs one unit of `SerialOrder.work`, as does examining one step."""


class GaveUpError(Exception):
    """The search exceeded its limit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Steps:
    """The input of a search.

    The step with the highest number writes the initial values, and comes first in every order.
    """

    begun: Sequence[int]
    ended: Sequence[int]
    """A step precedes those that began after it had ended."""
    predecessors: Sequence[Sequence[int]]
    """By step, the steps that must precede it regardless of time, such as those it read from."""
    writes: Sequence[Sequence[int]]
    """By step, the values that it wrote."""
    key: Sequence[int]
    """By value, its key. The initial value of a key has the key's number."""
    writer: Sequence[int]
    """By value, the step that wrote it."""
    readers: Sequence[Sequence[int]]
    """By value, the steps that read it, sorted by their start with the latest first."""


def split_by_group(items: Integers, group: Integers, count: int) -> list[tuple[int, ...]]:
    """Return the items of each of `count` groups, keeping their order.

    The groups are tuples because Python's garbage collector stops scanning tuples of integers.
    """
    flat = tuple(items[order_by((group,))].tolist())
    offsets = lengths_to_offsets(np.bincount(group, minlength=count)).tolist()
    return [flat[begin:end] for begin, end in itertools.pairwise(offsets)]


@dataclass(frozen=True, slots=True, eq=False)
class _Conflict:
    """A set of choices that cannot all hold in one order, like a SAT solver's learned clause."""

    choices: Choices
    steps: Collection[int]
    """The steps that prove the conflict, together with the earlier conflicts."""
    earlier: Sequence[_Conflict]

    def proof(self) -> set[int]:
        """Return the steps of this conflict and of all conflicts from which it was derived."""
        visited = {self}
        pending = [self]
        while pending:
            new = set(pending.pop().earlier) - visited
            visited |= new
            pending += new
        return {step for conflict in visited for step in conflict.steps}


class _Wait(NamedTuple):
    """Why a step cannot be next."""

    one_of: Sequence[int]
    """At least one of these steps must precede the waiting step."""
    choices: Choices = ()
    """The choices that cause the wait."""
    writer: int | None = None
    """The writer of the value that the waiting step would overwrite too early."""
    conflict: _Conflict | None = None
    """The learned conflict that causes the wait, if one does."""


class SerialOrder:
    """One search for a serial order.

    `work` is the remaining budget. Examining a step costs 1, and the search gives up below 0.

    `_order` has the steps that are placed so far. `_append` and `_undo` change it, and keep
    `_position`, `_value` and `_replaced` up to date. Only `_conflicts` survives an undo.
    """

    def __init__(self, steps: Steps, work: int) -> None:
        self.work = work
        self._steps = steps
        self._initial_step = len(steps.predecessors) - 1
        self._order = [self._initial_step]
        self._position = [0] * len(steps.predecessors)
        """By step, its place in the order from 1 on; 0 if it has none yet."""
        self._position[self._initial_step] = 1
        self._value = list(range(max(steps.key, default=-1) + 1))
        """By key, its value after the steps that are ordered so far."""
        self._replaced = [0] * len(steps.key)
        """By value, the value that it overwrote, which `_undo` restores."""
        self._conflicts: dict[int, list[_Conflict]] = {}
        """By step, the learned conflicts with a choice that puts this step first."""

    def find_refutation(self, goals: Sequence[int]) -> set[int] | None:
        """Return a set of steps that proves that no serial order exists, or None if one exists.

        goals: all steps, in the order of their ends.

        Raises: GaveUpError.
        """
        position = self._position
        goal_index = 0
        # If the order is cut back to n steps, the search resumes with the goal `resume_index[n]`.
        resume_index = [0] * len(position)
        while goal_index < len(goals):
            if position[goals[goal_index]]:
                goal_index += 1
                continue

            old_length = len(self._order)
            deadlock = self._reach(goals[goal_index])
            new_length = len(self._order)
            resume_index[old_length:new_length] = [goal_index] * (new_length - old_length)
            if deadlock:
                conflict = self._learn(deadlock)
                if not conflict.choices:
                    # No choice caused the deadlock, so every order has it.
                    return conflict.proof() - {self._initial_step}

                # Take back the latest of these choices, and resume with the goal of that time.
                self._undo(max(position[first] for first, _ in conflict.choices))
                goal_index = resume_index[len(self._order)]
        return None

    def _reach(self, goal: int) -> dict[int, _Wait]:
        """Append a step to the order, after a depth-first search has appended all it waits for.

        Return an empty dictionary on success. In a deadlock, return why each visited step waits.
        """
        path = [goal]
        waits = dict[int, _Wait]()
        position = self._position
        while path:
            step = path[-1]
            wait = waits.get(step)
            if wait is None and not position[step]:
                wait = self._find_wait(step, goal)
                if wait is None:
                    self._append(step)

            if wait is None:
                # The step is placed, so the wait of its parent on the path is out of date. Forget
                # that wait and all that were found after it, which `popitem` returns first.
                path.pop()
                while path:
                    forgotten_step, _ = waits.popitem()
                    if forgotten_step == path[-1]:
                        break
                continue

            # Descend to an awaited step that has not been visited, or go back if there is none.
            waits[step] = wait
            for other in wait.one_of:
                if other not in waits:
                    path.append(other)
                    break
            else:
                path.pop()
        return waits

    def _find_wait(self, step: int, goal: int) -> _Wait | None:
        """Return what a step waits for. goal: of the steps that are left, the first to end."""
        self.work -= 1
        if self.work < 0:
            raise GaveUpError
        steps = self._steps
        position = self._position
        begun = steps.begun[step]
        # A step waits for all that ended before it began. The goal ended first among the remaining
        # steps, so it is the only one that needs to be compared.
        if steps.ended[goal] < begun:
            return _Wait((goal,))
        for other in steps.predecessors[step]:
            if not position[other]:
                return _Wait((other,))

        # A value may be overwritten only after all its readers. Unless the order of the two writers
        # is forced, this wait results from a choice of the search.
        for value in steps.writes[step]:
            old_value = self._value[steps.key[value]]
            for reader in steps.readers[old_value]:
                if not position[reader] and reader != step:
                    writer = steps.writer[old_value]
                    is_forced = steps.ended[writer] < begun or writer in steps.predecessors[step]
                    choices = () if is_forced else ((writer, step),)
                    return _Wait((reader,), choices, writer)
        return self._find_learned_wait(step) if step in self._conflicts else None

    def _find_learned_wait(self, step: int) -> _Wait | None:
        """Return what a step must wait for if appending it now would repeat a learned conflict."""
        position = self._position
        for conflict in self._conflicts[step]:
            self.work -= 1 + len(conflict.choices) // _CHOICES_PER_STEP

            # The conflict applies if each choice is either made already, or would be made by
            # appending this step now.
            choices_made = []
            for first, second in conflict.choices:
                if first == step:
                    if position[second]:
                        break  # it is too late to put this step first
                elif not position[first] or 0 < position[second] < position[first]:
                    break  # the choice is still open, or was made the other way round
                else:
                    choices_made.append((first, second))
            else:
                # To avoid the conflict, one of the steps that would follow must come first.
                followers = [second for first, second in conflict.choices if first == step]
                return _Wait(followers, choices_made, conflict=conflict)
        return None

    def _learn(self, waits: dict[int, _Wait]) -> _Conflict:
        """Return the choices that made steps wait for each other, and remember them."""
        # Follow the waits from the step that was visited last. This leaves out the steps that only
        # wait for the deadlock and are no part of it.
        stuck = [next(reversed(waits))]
        steps = set(stuck)
        for step in stuck:  # the loop appends to this list
            stuck += [other for other in waits[step].one_of if other not in steps]
            steps.update(waits[step].one_of)
        causes = [waits[step] for step in stuck]
        conflict = _Conflict(
            tuple({choice for wait in causes for choice in wait.choices}),
            stuck + [wait.writer for wait in causes if wait.writer is not None],
            [wait.conflict for wait in causes if wait.conflict],
        )
        self.work -= len(conflict.choices)
        for first in {first for first, _ in conflict.choices}:
            self._conflicts.setdefault(first, []).append(conflict)
        return conflict

    def _append(self, step: int) -> None:
        self._order.append(step)
        self._position[step] = len(self._order)
        for value in self._steps.writes[step]:
            key = self._steps.key[value]
            self._replaced[value] = self._value[key]
            self._value[key] = value

    def _undo(self, position: int) -> None:
        """Take back the steps from a position on."""
        while len(self._order) >= position:
            step = self._order.pop()
            self._position[step] = 0
            for value in self._steps.writes[step]:
                self._value[self._steps.key[value]] = self._replaced[value]
