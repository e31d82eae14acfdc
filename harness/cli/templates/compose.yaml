# Redis with two copies. Nothing of splitbrain is in the images.
#
#   splitbrain run --cluster compose.yaml --system example.py --nemesis partition,kill
x-splitbrain:
  nodes: [db1, db2, db3] # the services that get faults; without this, all servers do

services:
  db1:
    image: redis:7
    command: redis-server --appendonly yes --appendfsync always # no kill loses a write
  db2:
    image: redis:7
    command: redis-server --replicaof db1 6379
  db3:
    image: redis:7
    command: redis-server --replicaof db1 6379
