"""A user's workload of orders and audits, under several names, with and without declarations."""

from functools import cache

from splitbrain import Anomaly, Checker, Need, Verdict, Vocabulary, Workload
from splitbrain.core.operation import Function, Kind

FIXED_KEYS = ("tea", "rice", "salt", "oil", "flour")


class KeptOrders(Checker):
    """The last audit of an article shows all orders that were acknowledged before it."""

    needs = (Need.HISTORY,)

    def check(self, evidence):
        done = [item for item in evidence.history if item.took_effect]
        audits = {item.key: item for item in done if item.argument is None}
        return Verdict.of(
            [
                Anomaly(name="lost-order", explanation="it is gone", operations=(order, audit))
                for order in done
                if order.argument is not None
                and (audit := audits.get(order.key))
                and order.complete_index < audit.invoke_index
                and order.argument not in (audit.result or ())
            ]
        )


def _declared(order: str, audit: str) -> Vocabulary:
    return Vocabulary.of(
        Function(name=order, argument=Kind.VALUE, writes=True),
        Function(name=audit, result=Kind.VALUE, reads=True),
    )


class Shop(Workload):
    vocabulary = Vocabulary.of("order", "audit")
    final_read = "audit"
    needs_contention = False

    async def process(self, client):
        order, audit, *greetings = self.vocabulary.functions
        number = client.unique()
        key = f"item/{number}" if client.load.params["new_keys"] else client.rng.choice(FIXED_KEYS)
        await client.call(order, key, number)
        await client.call(audit, key)
        for greeting in greetings:
            await client.call(greeting, "door")

    def checkers(self, load):
        return [KeptOrders()]


class DeclaredShop(Shop):
    vocabulary = _declared("order", "audit")


@cache
def __getattr__(name: str) -> type[Shop]:
    """Create a shop with other names for its operations, since a plan can only name a class.

    `DeclaredShop__acquire__view__leave` orders with `acquire` and audits with `view`. The third
    name is optional: it is that of a greeting, which does nothing and is never declared.
    """
    base, *operations = name.split("__")
    if base not in ("Shop", "DeclaredShop"):
        raise AttributeError(name)

    order, audit, *greetings = operations
    functions = _declared(order, audit) if base == "DeclaredShop" else (order, audit)
    members = {"vocabulary": Vocabulary.of(*functions, *greetings), "final_read": audit}
    return type(name, (Shop,), members)
