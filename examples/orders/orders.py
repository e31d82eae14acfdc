"""Tests the shop: two API servers in front of one PostgreSQL."""

import sys

from shop import server
from shop.sdk import Shop

import splitbrain as sb


class Client(sb.ConnectedClient[Shop]):
    async def connect(self, timeout_s: float) -> Shop:
        return await Shop.connect(self.address)

    async def order(self, shop: Shop, article: str, order: dict[str, int]) -> sb.Ok:
        await shop.order(article, order["token"], order["quantity"])
        return sb.Ok()

    async def audit(self, shop: Shop, article: str, argument: None) -> sb.Ok:
        return sb.Ok(await shop.audit(article))


class Checkout(sb.Workload):
    """Customers send each order again, with the same token, until it is confirmed."""

    vocabulary = sb.Vocabulary.of(sb.Function(name="order", writes=True), "audit")
    final_read = "audit"

    async def process(self, client: sb.Process) -> None:
        article = client.rng.choice(["tea", "rice", "salt"])
        order: sb.Value = {"token": client.unique(), "quantity": client.rng.randint(1, 3)}
        while not (await client.call("order", article, order)).is_ok:
            await client.sleep(0.1)

    def checkers(self, load: sb.Load) -> list[sb.Checker]:
        return [Books()]


class Books(sb.Checker):
    """Every confirmed order is stored, and the stored orders add up to what was sold."""

    def check(self, evidence: sb.Evidence) -> sb.Verdict:
        history, frame = evidence.history, evidence.history.frame()
        orders = frame.query("f == 'order'")
        audits = frame.query("f == 'audit' and outcome == 'ok'").groupby("key").tail(1)
        if orders.empty or set(orders.key) != set(audits.key):
            return sb.Verdict.unknown("not every article was ordered and audited")
        tokens, quantities = orders.argument.str.get("token"), orders.argument.str.get("quantity")
        found = []
        for row, article, audit in zip(audits.index, audits.key, audits.result, strict=True):
            stored = tokens.isin(audit["tokens"])
            confirmed = orders.outcome.eq("ok") & (orders.complete_index < frame.invoke_index[row])
            lost = orders[orders.key.eq(article) & confirmed & ~stored]
            if not lost.empty:
                why = f"{len(lost)} confirmed orders of {article} are gone"
                proof = (history[lost.index[0]], history[row])
                found.append(sb.Anomaly(name="lost-order", explanation=why, operations=proof))
            ordered = quantities[stored & ~tokens.duplicated()].sum()
            if ordered != audit["sold"]:
                why = f"the orders of {article} add up to {ordered}, but {audit['sold']} were sold"
                found.append(
                    sb.Anomaly(name="wrong-total", explanation=why, operations=(history[row],))
                )
        return sb.Verdict.of(found, orders=tokens.nunique(), retries=tokens.duplicated().sum())


class EndSessions(sb.Nemesis):
    """An operator ends the sessions that the API servers have with the database."""

    effects = ("breaks-requests",)

    def inject(self, testbed: sb.Testbed, resolved: sb.ResolvedFault) -> sb.Proof:
        (node,) = resolved.nodes
        query = """SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
                   WHERE client_port > 0 AND pid <> pg_backend_pid()"""
        ended = int(testbed.host(node).run(["psql", dsn(node), "-Atc", query]).stdout)
        if not ended:
            raise sb.NotInjectedYetError("no API server is connected")
        return {"ended": ended}


class Orders(sb.System):
    roles = {"db": sb.Role(1, system="postgres"), "api": sb.Role(2)}
    client_class = Client
    default_workload = Checkout
    recovery_bound_s = 15.0

    def __init__(self, *, bug: str = "") -> None:
        self.bug = bug

    def daemons(self, node: str, topology: sb.Topology) -> list[sb.DaemonSpec]:
        argv = (sys.executable, server.__file__, dsn(*topology.addresses_of("db")), self.bug)
        return [sb.DaemonSpec(name="api", argv=argv, ready_port=server.PORT)]

    def after_start(self, topology: sb.Topology) -> None:
        server.create_tables(dsn(*topology.addresses_of("db")))


def dsn(host: str) -> str:
    return f"postgresql://postgres@{host}/postgres"
