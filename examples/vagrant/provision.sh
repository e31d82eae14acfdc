#!/bin/sh
# Installs the store as a service on port 7000. Arguments: the addresses of all machines.
set -eu
command -v nft >/dev/null || dnf install -y nftables || { apt-get update && apt-get install -y nftables; }
install -m 755 /tmp/kv-server /usr/local/bin/kv-server
mkdir -p /data/kv-service
cat >/etc/systemd/system/kv.service <<UNIT
[Service]
ExecStart=/usr/local/bin/kv-server --port 7000 --data /data/kv-service $*
[Install]
WantedBy=multi-user.target
UNIT
systemctl enable kv
systemctl restart kv
