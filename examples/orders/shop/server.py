"""Takes orders, each with a token so that it can be sent again: python server.py DSN [BUG].

Requests and answers are lines of JSON. The bug `two-commits` stores an order and counts it as sold
in separate transactions.
"""

import asyncio
import contextlib
import json
import sys
from typing import Any

import psycopg

PORT = 8000
TABLES = """
CREATE TABLE IF NOT EXISTS orders (token bigint PRIMARY KEY, article text, quantity integer);
CREATE TABLE IF NOT EXISTS sales (article text PRIMARY KEY, sold integer);
"""
Database = psycopg.AsyncConnection[tuple[Any, ...]]


def create_tables(dsn: str) -> None:
    with psycopg.connect(dsn) as db:
        db.execute(TABLES)


class Service:
    def __init__(self, dsn: str, bug: str = "") -> None:
        self.dsn, self.bug = dsn, bug

    async def order(self, db: Database, article: str, token: int, quantity: int) -> None:
        added = await db.execute(
            "INSERT INTO orders VALUES (%s, %s, %s) ON CONFLICT DO NOTHING",
            (token, article, quantity),
        )
        if self.bug == "two-commits":
            await db.commit()
        if added.rowcount:
            await asyncio.sleep(0.1)  # stands for a request to the warehouse
            await db.execute(
                "INSERT INTO sales VALUES (%s, %s) "
                "ON CONFLICT (article) DO UPDATE SET sold = sales.sold + excluded.sold",
                (article, quantity),
            )

    async def audit(self, db: Database, article: str) -> dict[str, Any]:
        found = await db.execute(
            "SELECT array_agg(token), (SELECT sold FROM sales WHERE article = %s) "
            "FROM orders WHERE article = %s",
            (article, article),
        )
        [(tokens, sold)] = await found.fetchall()
        return {"tokens": tokens or [], "sold": sold or 0}

    async def session(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one client. After any error it is disconnected, and has to try again."""
        with contextlib.closing(writer), contextlib.suppress(OSError, psycopg.Error):
            async with await Database.connect(self.dsn, connect_timeout=2) as db:
                async for line in reader:
                    action, *arguments = json.loads(line)
                    answer = await (self.order if action == "order" else self.audit)(db, *arguments)
                    await db.commit()
                    writer.write(json.dumps(answer).encode() + b"\n")

    async def serve(self) -> None:
        server = await asyncio.start_server(self.session, port=PORT)
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(Service(*sys.argv[1:]).serve())
