"""Shopping carts: clients add and remove items concurrently, and carts are merged."""

from typing import Literal

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import ADD, READ, REMOVE, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.generators.base import Numbered
from splitbrain.workloads.keyed import Count, KeyedWorkload, Positive, key_by_key
from splitbrain.workloads.shared.standard_checkers import make_final_state_checker

WORKER_RATE_HZ = 40.0
"""Default operations per second and worker; each operation is a read and a write."""


class CartParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the cart workload.

    adds, removals, reads: relative weights.
    """

    merge_by: Literal["siblings", "merge"] = "siblings"
    """"siblings": the client merges concurrent versions; "merge": the store does."""
    ops_per_cart: Positive = 30
    """Operations before a cart is retired."""
    concurrent_carts: Count = 0
    """Carts in use at a time; with 0, each gets two clients at every node."""
    adds: Positive = 6
    removals: Count = 1
    reads: Count = 2


class ShoppingCart(KeyedWorkload[CartParameters]):
    """Clients fill shared carts, one cart after another."""

    name = "cart"
    vocabulary = Vocabulary.of(READ, ADD, REMOVE)
    parameters = CartParameters
    checker = "splitbrain.checkers.data_types.cart:Cart"
    drawable_parameters = {
        "ops_per_cart": (8, 200),
        "concurrent_carts": (1, 5),
        "removals": (0, 6),
        "reads": (0, 10),
    }
    facts = {}  # an unused cart reads as an empty list or null

    def operations(self, load: Load, parameters: CartParameters, rng: Keyed) -> Generator:
        adds = parameters.adds
        removals = parameters.removals
        reads = parameters.reads

        def make_cart_generator(cart_rng: Keyed, _: int) -> Generator:
            def make_operation(number: int) -> Invocation:
                # `integer(bound, label)` draws a number below `bound`. Draws with different labels
                # are independent, which is why the second draw has the label `-number`.
                draw = cart_rng.integer(adds + removals + reads, number)
                if draw < reads:
                    return Invocation("read")
                if draw < reads + removals and number > 1:
                    # An item is the number of the operation that added it, so pick an earlier one.
                    return Invocation("remove", None, 1 + cart_rng.integer(number - 1, -number))
                return Invocation("add", None, number)

            return Numbered(make_operation)

        return key_by_key(
            load,
            rng,
            "cart",
            (parameters.concurrent_carts, parameters.ops_per_cart),
            make_cart_generator,
            prefix=parameters.merge_by,
            unknown_limit=None,  # unknown outcomes never retire a cart
            worker_rate_hz=WORKER_RATE_HZ,
        )

    def make_final_checker(self, load: Load) -> Checker | None:
        # Report only carts that differ between nodes. A cart that is wrong at all nodes is left to
        # the `Cart` checker.
        return make_final_state_checker("set", only_divergence=True)
