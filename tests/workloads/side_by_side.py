"""Drives a workload's generator against an object that knows who asks; operations overlap."""

from collections.abc import Callable

from splitbrain.core.client import Fail, Info, Ok, Reply
from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

STEP_NS = 10_000_000
OUTCOMES = {Ok: Outcome.OK, Fail: Outcome.FAIL, Info: Outcome.INFO}

Answer = Callable[[int, Invocation], Reply]


class Driver:
    """Some workers, each with a process of its own that ends with an unknown outcome.

    Each operation acts when it is invoked, and ends when its worker's turn comes again.
    """

    def __init__(self, answer: Answer, workers: int = 6) -> None:
        self.answer = answer
        self.operations: list[Operation] = []
        self.processes = list(range(workers))
        self.now_ns = self.index = 0

    def run(self, generator: Generator, limit: int = 100_000) -> int:
        """Perform what a generator gives, up to its end; tell at which place that began."""
        began, workers = self.index, len(self.processes)
        self.index += 1
        held: dict[int, Invocation] = {}
        flights: dict[int, tuple[Invocation, Reply, int, int]] = {}
        for turn in range(limit):
            worker = turn % workers
            self.now_ns += STEP_NS // workers
            if worker in flights:
                generator = self._end(generator, worker, flights.pop(worker))
            step: Invocation | Pending | None = held.pop(worker, None)
            if step is None:
                busy = len(flights) + len(held)
                context = Context(self.now_ns, worker, self.processes[worker], workers, busy)
                step, generator = generator.step(context)
                if step is None and not busy:
                    return began
            if isinstance(step, Invocation) and step.at_ns > self.now_ns:
                held[worker] = step
            elif isinstance(step, Invocation):
                reply = self.answer(self.processes[worker], step)
                flights[worker] = (step, reply, self._next(), self.now_ns)
        raise AssertionError("the generator does not end")

    def history(self) -> History:
        return History.of(self.operations)

    def _next(self) -> int:
        self.index += 1
        return self.index

    def _end(
        self, generator: Generator, worker: int, flight: tuple[Invocation, Reply, int, int]
    ) -> Generator:
        step, reply, begun, start_ns = flight
        process, outcome = self.processes[worker], OUTCOMES[type(reply)]
        result = reply.value if isinstance(reply, Ok) else None
        applied = reply.applied if isinstance(reply, Ok) else True
        self.operations.append(
            Operation(
                process=process,
                session=process,
                f=step.f,
                key=step.key,
                argument=step.argument,
                outcome=outcome,
                result=result,
                applied=applied,
                invoke_index=begun,
                complete_index=self._next(),
                start_ns=start_ns,
                end_ns=self.now_ns,
            )
        )
        if outcome is Outcome.INFO:
            self.processes[worker] = max(self.processes) + 1
        context = Context(self.now_ns, worker, process, len(self.processes), 0)
        event = Event(
            worker, process, step.f, step.key, step.argument, outcome, result, applied=applied
        )
        return generator.update(context, event)
