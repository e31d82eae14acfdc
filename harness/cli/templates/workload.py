"""The workload example: clients write one of a few keys, and read it back."""

from splitbrain import Checker, Linearizable, Load, Process, Vocabulary, Workload, override


class Example(Workload):
    # Declare what operations with other names do, as in `Function(name="order", writes=True)`.
    vocabulary = Vocabulary.of("read", "write")

    @override
    async def process(self, client: Process) -> None:
        """Do what one client does; this is called again and again."""
        key = client.rng.choice(["a", "b", "c"])  # with `client.rng`, the seed repeats the run
        if client.rng.random() < 0.5:
            await client.call("write", key, client.unique())
        await client.call("read", key)

    @override
    def checkers(self, load: Load) -> list[Checker]:
        return [Linearizable()]
