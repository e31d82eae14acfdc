"""Generators that give different operations to different workers (client threads).

`Reserve` divides the workers into groups, called *shares*, each with its own generator.
`EachWorker` gives every worker or process a copy of one generator.

Generators are immutable, so `step` returns a result and the generator to use next. The result is an
operation, `PENDING` if this worker has to wait, or None if no worker will get any more. `DONE` is
the generator that has no operations left.
"""

from itertools import accumulate

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import PENDING, Context, Event, Generator, Invocation, Pending
from splitbrain.generators.base import DONE, Step


class Reserve(msgspec.Struct, frozen=True):
    """Shares of the workers with a generator each; the remaining workers have the last one.

    Each share numbers its workers from 0, as if there were no others. Only `Context.in_flight`
    still covers the operations of all shares.
    """

    counts: tuple[int, ...]
    """The number of workers in each share but the last."""
    generators: tuple[Generator | None, ...]
    """The generator of each share, or None once it is exhausted."""

    def step(self, context: Context) -> Step:
        share, first_worker = self._find_share(context.worker)
        generator = self.generators[share]
        step: Invocation | Pending | None = None
        next_reserve = self
        if generator is not None:
            step, next_generator = generator.step(
                self._narrow_context(context, share, first_worker)
            )
            next_reserve = self._with_generator(share, None if step is None else next_generator)
        if step is not None:
            return step, next_reserve

        # This worker's share is exhausted, so it waits for the other shares.
        if self._has_active_share(next_reserve.generators, context):
            return PENDING, next_reserve
        return None, DONE

    def update(self, context: Context, event: Event) -> Generator:
        share, first_worker = self._find_share(event.worker)
        generator = self.generators[share]
        if generator is None:
            return self
        share_context = self._narrow_context(context, share, first_worker)
        share_event = msgspec.structs.replace(event, worker=event.worker - first_worker)
        changed = generator.update(share_context, share_event)
        return self if changed is generator else self._with_generator(share, changed)

    def _find_share(self, worker: int) -> tuple[int, int]:
        """Return the index of a worker's share, and the first worker of that share."""
        first_worker = 0
        for share, count in enumerate(self.counts):
            if worker < first_worker + count:
                return share, first_worker
            first_worker += count
        return len(self.counts), first_worker

    def _narrow_context(self, context: Context, share: int, first_worker: int) -> Context:
        """Return the context for the generator of a share, with only that share's workers."""
        left = max(0, context.workers - first_worker)
        workers = min(left, self.counts[share]) if share < len(self.counts) else left
        return msgspec.structs.replace(
            context, worker=context.worker - first_worker, workers=workers
        )

    def _has_active_share(self, generators: tuple[Generator | None, ...], context: Context) -> bool:
        """Return whether a share that has workers is not exhausted."""
        first_workers = accumulate(self.counts, initial=0)
        return any(
            generator is not None and first_worker < context.workers
            for first_worker, generator in zip(first_workers, generators, strict=True)
        )

    def _with_generator(self, share: int, generator: Generator | None) -> Reserve:
        generators = (*self.generators[:share], generator, *self.generators[share + 1 :])
        return Reserve(self.counts, generators)


class _Copy(msgspec.Struct, frozen=True):
    """One worker's copy of a generator."""

    process: int
    """The process that the worker was at its last step."""
    generator: Generator | None
    """None once it is exhausted."""


class EachWorker(msgspec.Struct, frozen=True):
    """A copy of a generator for each worker, or for each process."""

    original: Generator
    by_process: bool
    copies: tuple[_Copy | None, ...] = ()
    """For each worker, its copy, or None before its first step."""

    def step(self, context: Context) -> Step:
        worker = context.worker
        copies = self.copies + (None,) * (context.workers - len(self.copies))
        generator = self._choose_generator(copies[worker], context.process)
        step: Invocation | Pending | None = None
        if generator is not None:
            step, generator = generator.step(context)

        copy = _Copy(context.process, None if step is None else generator)
        copies = (*copies[:worker], copy, *copies[worker + 1 :])
        if step is None and self._is_exhausted(copies, context):
            return None, DONE

        # A worker whose copy is exhausted waits for the others.
        return step or PENDING, EachWorker(self.original, self.by_process, copies)

    def update(self, context: Context, event: Event) -> Generator:
        worker = event.worker
        copy = self.copies[worker] if 0 <= worker < len(self.copies) else None
        if copy is None or copy.generator is None:
            return self
        if self.by_process and copy.process != event.process:
            return self

        generator = copy.generator.update(context, event)
        if generator is copy.generator:
            return self
        copies = (*self.copies[:worker], _Copy(copy.process, generator), *self.copies[worker + 1 :])
        return EachWorker(self.original, self.by_process, copies)

    def _choose_generator(self, copy: _Copy | None, process: int) -> Generator | None:
        """Return the original for a new worker or process, and otherwise its copy's generator."""
        if copy is None or (self.by_process and copy.process != process):
            return self.original
        return copy.generator

    def _is_exhausted(self, copies: tuple[_Copy | None, ...], context: Context) -> bool:
        # An operation in flight may still end with an unknown outcome. Its worker then becomes a
        # new process, which gets a fresh copy.
        if self.by_process and context.in_flight:
            return False
        return all(copy is not None and copy.generator is None for copy in copies)


def reserve(*shares: tuple[int, Generator], rest: Generator) -> Generator:
    """Return a generator that assigns workers to each of `shares`, and all others to `rest`.

    Raises: UsageError when a share has no worker.
    """
    if any(count < 1 for count, _ in shares):
        raise UsageError("a share of the workers must have at least one")
    counts = tuple(count for count, _ in shares)
    return Reserve(counts, (*(generator for _, generator in shares), rest))


def each_worker(generator: Generator) -> Generator:
    """Return a generator of which every worker has a copy."""
    return EachWorker(generator, by_process=False)


def each_process(generator: Generator) -> Generator:
    """Return a generator of which every process has a copy, which ends with the process."""
    return EachWorker(generator, by_process=True)
