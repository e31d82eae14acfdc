"""What a Redis server holds at its replication offset.

Replicas are compared at the end of a run: those at the same position must have the same content.
"""

from contextlib import closing

from splitbrain.core.host import Topology
from splitbrain.core.replica import Replica, build_hashed_replica
from splitbrain.system_under_test.databases.redis.client import PORT, RedisConnection

LIMIT_S = 5.0
# A Lua script that returns each key with its value as JSON. Sets and hashes are sorted, and long
# values are hashed. Keys that expire (their `pttl` is not -1) are left out, since each server hides
# them by its own clock.
_CONTENT = """local found = {}
for _, key in ipairs(redis.call('keys', '*')) do
  local kind, value = redis.call('type', key).ok, 'not read'
  if kind == 'string' then value = redis.call('get', key)
  elseif kind == 'list' then value = redis.call('lrange', key, 0, -1)
  elseif kind == 'stream' then value = redis.call('xrange', key, '-', '+')
  elseif kind == 'set' then value = redis.call('smembers', key) table.sort(value)
  elseif kind == 'hash' then
    value = redis.call('hkeys', key) table.sort(value)
    for i, name in ipairs(value) do value[i] = {name, redis.call('hget', key, name)} end
  end
  value = cjson.encode(value)
  if #value > 2000 then value = value:sub(1, 40) .. '... with SHA-1 ' .. redis.sha1hex(value) end
  if redis.call('pttl', key) == -1 then found[#found + 1] = {key, value} end
end
return found"""


def read_replica(topology: Topology, node: str) -> Replica:
    """Return all keys of a node, at its position in the replication stream.

    The position includes the replication id, since offsets under different primaries cannot be
    compared.
    """
    address = topology.addresses[node]
    limit_s = LIMIT_S * topology.pace
    with closing(RedisConnection(address, PORT, limit_s)) as connection:
        lines = connection.ask("INFO", "replication").splitlines()
        keys = {f"key {key}": value for key, value in connection.ask("EVAL", _CONTENT, 0)}
    state = dict(line.split(":", 1) for line in lines if ":" in line)
    return build_hashed_replica(keys, f"{state['master_replid'][:8]}:{state['master_repl_offset']}")
