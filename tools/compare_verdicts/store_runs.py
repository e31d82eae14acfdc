"""Runs of the stores in tests/analysis/recovery without a strategy: correct ones and lookalikes."""

from compare_verdicts.runs import StoreRun

FOR_EVER = {"amount": 1e6}
BRIEFLY = {"amount": 1.5}
NOT_APPLIED = {"refusal": "not-applied"}

EXEMPT_STORES = (
    StoreRun("exempt_stores", "Optimistic", "list-append", FOR_EVER),
    StoreRun("exempt_stores", "Optimistic", "list-append", BRIEFLY),
    StoreRun("exempt_stores", "ReadableBackups", "register"),
    StoreRun("exempt_stores", "ReadableBackups", "list-append"),
    StoreRun("exempt_stores", "ReadableBackups", "mutex"),
    StoreRun("exempt_stores", "MovedShards", "Shop"),
    StoreRun("exempt_stores", "BrokenChat", "Chat"),
    StoreRun("exempt_stores", "Theatre", "Seats", {"amount": 110.0, **NOT_APPLIED}, "partition"),
    StoreRun(
        "exempt_stores", "Theatre", "RestockedSeats", {"amount": 55.0, **NOT_APPLIED}, "partition"
    ),
    StoreRun("exempt_stores", "SlowRelease", "mutex", {"amount": 0.5}),
    StoreRun("exempt_stores", "OneSlowRelease", "mutex", FOR_EVER),
)

ORDER_STORES = (
    StoreRun("order_store", "Healthy", "Orders"),
    StoreRun("order_store", "Forgetful", "Orders"),
    StoreRun("order_store", "ForgetfulWithStamps", "Orders"),
    StoreRun("order_store", "SlowIndex", "IndexedOrders", FOR_EVER),
    StoreRun("order_store", "SlowIndex", "IndexedOrders", BRIEFLY),
    StoreRun("order_store", "SlowToLoad", "Orders", FOR_EVER),
    StoreRun("order_store", "SlowToLoad", "Orders", BRIEFLY),
    StoreRun("order_store", "DropsWrites", "set"),
    StoreRun("order_store", "ReadOnly", "Orders", FOR_EVER),
    StoreRun("order_store", "ReadOnly", "UndeclaredOrders", FOR_EVER | NOT_APPLIED),
    StoreRun("order_store", "ReadOnly", "UnresumableOrders", FOR_EVER),
    StoreRun("order_store", "ReadOnly", "Orders", BRIEFLY),
    StoreRun("order_store", "LeaderOnly", "register"),
    StoreRun("order_store", "ShardedLeaders", "Orders"),
    StoreRun("order_store", "Conflicts", "list-append", {"amount": 0.6}),
    StoreRun("order_store", "NeverHadTea", "OrdersThatTake"),
)
