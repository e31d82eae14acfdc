#!/usr/bin/python3
"""Nodes for every workload: `node.py WORKLOAD` is correct, `node.py WORKLOAD FLAW` not."""

import asyncio
import contextlib
import json
import os
import sys
from pathlib import Path

from wire import Node, RefusedError


class Echo(Node):
    async def start(self):
        if self.flaw == "silent":
            await asyncio.Event().wait()
        if self.flaw == "import":
            print("ModuleNotFoundError: No module named 'absent'", file=sys.stderr, flush=True)
            os._exit(1)
        if self.flaw == "chatty":
            print("starting up", flush=True)
        if self.flaw == "stranger":
            self.send("n77", {"type": "hello"})

    async def on_echo(self, body):
        print("Traceback (most recent call last):\npanic: only a log", file=sys.stderr)
        print(f"*** {self.id} is up ***\n* thread 'main' panicked at a log", file=sys.stderr)
        if self.flaw in ("exit", "parent") and body["msg_id"] == 3:
            if self.flaw == "parent":
                os.posix_spawnp("sleep", ["sleep", "600"], os.environ)
            os._exit(3)
        if self.flaw == "busy" and body["msg_id"] == 3:
            raise RefusedError(11)
        return {"echo": body["echo"].upper() if self.flaw == "loud" else body["echo"]}


class Ids(Node):
    async def on_generate(self, body):
        return {"id": body["msg_id"] if self.flaw else (await self.ask("lin-tso", "ts"))["ts"]}


class Gossip(Node):
    """Tells its neighbours the numbers that it knows: all again and again, or each only once."""

    async def start(self):
        self.known, self.neighbours = set(), self.peers
        self.file = Path("known") if self.flaw in ("durable", "unsynced") else None
        if self.file and self.file.exists():
            self.known = {json.loads(line) for line in self.file.read_text().splitlines()}
        if self.flaw in (None, "deaf"):
            self.spawn(self.repeat())

    async def repeat(self):
        while True:
            await asyncio.sleep(0.1)
            self.tell(self.known)

    def tell(self, items):
        for other in self.neighbours:
            self.send(other, {"type": "gossip", "items": [*items]})

    def learn(self, items):
        new = set(items) - self.known
        if new and self.file:
            with self.file.open("a") as file:
                file.writelines(f"{item}\n" for item in new)
                file.flush()
                if self.flaw == "durable":
                    os.fsync(file.fileno())
        self.known |= new
        if new and self.flaw == "once":
            self.tell(new)

    async def on_gossip(self, body):
        if self.flaw != "deaf" or self.id != "n0":
            self.learn(body["items"])

    async def on_topology(self, body):
        self.neighbours = body["topology"][self.id]

    async def on_broadcast(self, body):
        self.learn([body["message"]])

    async def on_add(self, body):
        self.learn([body["element"]])

    async def on_read(self, body):
        return {"messages": [*self.known], "value": [*self.known]}


class Stored(Node):
    service = "lin-kv"

    async def load(self, key, default):
        with contextlib.suppress(RefusedError):
            return (await self.ask(self.service, "read", key=key))["value"]
        return default

    async def change(self, key, default, update):
        """Replace a value by `update` of it, and return the old one."""
        while True:
            old = await self.load(key, default)
            with contextlib.suppress(RefusedError):
                if self.flaw == "racy":
                    await self.ask(self.service, "write", key=key, value=update(old))
                else:
                    swap = {"from": old, "to": update(old), "create_if_not_exists": True}
                    await self.ask(self.service, "cas", key=key, **swap)
                return old


class Counter(Stored):
    service = "seq-kv"

    async def start(self):
        await self.change("sum", 0, lambda old: old)  # services answer before `init_ok`

    async def on_add(self, body):
        await self.change("sum", 0, lambda old: old + body["delta"])

    async def on_read(self, body):
        await self.ask("seq-kv", "write", key="fresh", value=[self.id, next(self.numbers)])
        return {"value": await self.load("sum", 0)}


class Registers(Node):
    """Passes each request to n0 as it is; n0 asks a service, and answers the client."""

    async def handle(self, message):
        if message["src"].startswith("c") and message["body"]["type"] != "init":
            if self.id != "n0":
                self.send("n0", message["body"], src=message["src"])
                return
            message["body"]["request"], message["body"]["type"] = dict(message["body"]), "any"
        await super().handle(message)

    async def on_any(self, body):
        fields = {k: v for k, v in body["request"].items() if k not in ("type", "msg_id")}
        reply = await self.ask(self.flaw or "lin-kv", body["request"]["type"], **fields)
        return {name: reply[name] for name in ("type", "value") if name in reply}


def perform(txn, state):
    state, done = dict(state), []
    for f, key, value in txn:
        if f != "r":
            state[str(key)] = value if f == "w" else [*state.get(str(key), []), value]
        done.append([f, key, state.get(str(key)) if f == "r" else value])
    return state, done


class Serializable(Stored):
    async def on_txn(self, body):
        old = await self.change("all", {}, lambda state: perform(body["txn"], state)[0])
        return {"txn": perform(body["txn"], old)[1]}


class Available(Node):
    """Transactions on its own copy; peers apply the writes one by one, in the order of arrival."""

    async def start(self):
        self.state = {}

    async def on_txn(self, body):
        self.state, done = perform(body["txn"], self.state)
        writes = [(key, value) for f, key, value in done if f == "w"]
        for key, value in (dict(reversed(writes)) if self.flaw else dict(writes)).items():
            for other in self.peers:
                self.send(other, {"type": "set", "key": key, "value": value})
        return {"txn": done}

    async def on_set(self, body):
        self.state[str(body["key"])] = body["value"]


class Kafka(Stored):
    async def on_send(self, body):
        return {
            "offset": 10 * len(await self.change(body["key"], [], lambda it: [*it, body["msg"]]))
        }

    async def on_poll(self, body):
        logs = {key: await self.load(key, []) for key in body["offsets"]}
        if self.flaw == "mixed":
            logs = dict.fromkeys(logs, logs[min(logs)])
        entries = {key: [[10 * at, msg] for at, msg in enumerate(log)] for key, log in logs.items()}
        offsets = body["offsets"].items()
        return {"msgs": {k: [it for it in entries[k] if it[0] >= at][:5] for k, at in offsets}}

    async def on_commit_offsets(self, body):
        for key, offset in body["offsets"].items():
            await self.ask("lin-kv", "write", key=["committed", key], value=offset)

    async def on_list_committed_offsets(self, body):
        found = {key: await self.load(["committed", key], 0) for key in body["keys"]}
        return {"offsets": {key: at + 100 * (self.flaw == "ahead") for key, at in found.items()}}


NODES = {
    "echo": Echo,
    "unique-ids": Ids,
    **dict.fromkeys(("broadcast", "g-set"), Gossip),
    **dict.fromkeys(("g-counter", "pn-counter"), Counter),
    "lin-kv": Registers,
    "txn-list-append": Serializable,
    "txn-rw-register": Available,
    "kafka": Kafka,
}

if __name__ == "__main__":
    asyncio.run(NODES[sys.argv[1]]([*sys.argv, None][2]).run())
