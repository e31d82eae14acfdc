"""The client that the shop gives to its customers."""

import asyncio
import json
from dataclasses import dataclass
from typing import Any, Self


@dataclass
class Shop:
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    @classmethod
    async def connect(cls, address: str, port: int = 8000) -> Self:
        return cls(*await asyncio.open_connection(address, port, limit=2**24))

    async def order(self, article: str, token: int, quantity: int) -> None:
        """Place an order. Sending the same token again changes nothing."""
        await self._request("order", article, token, quantity)

    async def audit(self, article: str) -> Any:
        """Return the `tokens` of an article's orders, and how many were `sold`."""
        return await self._request("audit", article)

    def close(self) -> None:
        self.writer.close()

    async def _request(self, *request: str | int) -> Any:
        self.writer.write(json.dumps(request).encode() + b"\n")
        answer = await self.reader.readline()
        if not answer:
            raise ConnectionResetError("the shop closed the connection")
        return json.loads(answer)
