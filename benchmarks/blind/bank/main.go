// A bank whose accounts are spread over the nodes, with two-phase commit and no replication.
//
// Every node is a shard, which owns some accounts, and a coordinator for its own clients.
// The bank is serializable, whatever the clocks do, because of four rules:
//
//   - A shard votes for a transfer once it has locked the accounts and logged its part.
//     It keeps the locks, also across a restart, until it knows the outcome.
//   - A transfer is committed once its coordinator has logged that. The coordinator remembers it
//     until every shard has logged it too.
//   - A transfer that its coordinator neither works on nor remembers is aborted.
//   - A read locks all shards, and counts only if it still had every lock when it released them.
//
// Shards are locked in the order of their numbers, so there are no deadlocks.
package main

import (
	"flag"
	"log"
	"net/http"
	"path/filepath"
	"strings"
	"time"
)

const (
	accountCount   = 8
	openingBalance = 10

	peerTimeout      = time.Second
	pingInterval     = 100 * time.Millisecond
	lockTimeout      = 250 * time.Millisecond
	readLockLifetime = time.Second            // frees the accounts if the reader is gone
	inquiryInterval  = 300 * time.Millisecond // a shard in doubt asks the coordinator so often
	batchDelay       = 5 * time.Millisecond   // commits for one shard are gathered for so long
	redeliveryDelay  = 500 * time.Millisecond
	deliveryLimit    = 4 * time.Second // only with a mistake
)

func main() {
	self := flag.Int("id", 0, "the position of this node in -nodes, from 0")
	nodes := flag.String("nodes", "", "the addresses at which nodes reach each other, with commas")
	listen := flag.String("listen", "", "the address for clients")
	directory := flag.String("data", "", "the data directory")
	names := flag.String("mistake", "correct", "the mistakes to switch on, joined by +")
	flag.Parse()
	exitOn(switchOn(*names))
	addresses := strings.Split(*nodes, ",")
	if *self < 0 || *self >= len(addresses) {
		log.Fatalf("-id must be from 0 to %d", len(addresses)-1)
	}
	peers := watchPeers(addresses)
	startShard(filepath.Join(*directory, "shard"), *self, peers)
	decisions := openDecisions(filepath.Join(*directory, "decisions"), peers)
	c := &coordinator{self: *self, peers: peers, decisions: decisions}
	clients := http.NewServeMux()
	handle(clients, "/read", c.read)
	handle(clients, "/transfer", c.transfer)
	go func() { log.Fatal(http.ListenAndServe(*listen, clients)) }()
	log.Fatal(http.ListenAndServe(addresses[*self], peerRoutes))
}

func exitOn(err error) {
	if err != nil {
		log.Fatal("exiting: ", err)
	}
}
