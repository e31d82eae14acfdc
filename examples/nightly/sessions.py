"""A store for sessions: one Redis server that saves a snapshot every few seconds."""

from splitbrain import DaemonSpec, RedisProtocol, System

PORT = 6379
DATA = "/var/lib/sessions"


class Sessions(System):
    packages = ("redis-server",)
    usual_nodes = 1
    failover_s = 1.0
    client = RedisProtocol(port=PORT)

    def __init__(self, *, durable=False):
        self.durable = durable

    def install(self, host, topology):
        settings = [f"port {PORT}", "protected-mode no", f"dir {DATA}", "save 5 1"]
        if self.durable:
            settings += ["appendonly yes", "appendfsync always"]
        host.put("\n".join(settings).encode(), "/etc/sessions.conf")

    def daemons(self, node, topology):
        argv = ("/usr/bin/redis-server", "/etc/sessions.conf")
        return [DaemonSpec(name="redis", argv=argv, data_dirs=(DATA,), ready_port=PORT)]
