#!/bin/sh
# Installs two releases of the store as services. Arguments: the addresses of all machines.
set -eu
peers=$*
command -v nft >/dev/null || dnf install -y nftables || { apt-get update && apt-get install -y nftables; }
install -m 755 /tmp/kv-server /usr/local/bin/kv-server

# Arguments: the name of the service, and options of the server.
write_unit() {
    mkdir -p "/data/$1-service"
    cat >"/etc/systemd/system/$1.service" <<UNIT
[Service]
ExecStart=/usr/local/bin/kv-server $2 --data /data/$1-service $peers
[Install]
WantedBy=multi-user.target
UNIT
}

write_unit kv "--port 7000 --fallback"
write_unit kv-repaired "--port 7002"
systemctl enable kv kv-repaired
systemctl restart kv kv-repaired
