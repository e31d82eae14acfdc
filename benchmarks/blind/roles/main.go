// A primary-backup key-value store, whose primary a coordinator appoints.
//
// The coordinator keeps the view: an epoch, its primary, and the data nodes that are in sync.
// The store is linearizable, whatever the clocks do, because of four rules:
//
//   - The primary answers a read or a write only after all nodes in sync have confirmed it.
//   - It goes on without a node only after the coordinator has recorded that.
//   - The next primary is one of the nodes in sync, and from then on refuses earlier epochs.
//   - A new primary copies its state to all nodes in sync before it answers anything.
package main

import (
	"flag"
	"log"
	"net/http"
	"strings"
	"time"
)

const (
	heartbeatInterval = 100 * time.Millisecond
	missedHeartbeats  = 10 // after so many the coordinator takes a node for dead
	peerTimeout       = 700 * time.Millisecond
	forwardTimeout    = 2 * peerTimeout // the primary may first have to give up on a backup
)

func main() {
	self := flag.String("self", "", "the address at which the other nodes reach this one")
	coordinator := flag.String("coordinator", "", "the address of the coordinator")
	nodes := flag.String("nodes", "", "the addresses of the data nodes, with commas")
	listen := flag.String("listen", "", "the address for clients")
	directory := flag.String("data", "", "the data directory")
	names := flag.String("mistake", "correct", "the mistakes to switch on, joined by +")
	flag.Parse()
	if err := switchOn(*names); err != nil {
		log.Fatal(err)
	}
	if *self == *coordinator {
		startCoordinator(*directory, strings.Split(*nodes, ","))
	} else {
		node := startNode(*directory, *self, *coordinator, strings.Split(*nodes, ","))
		go func() { log.Fatal(http.ListenAndServe(*listen, node)) }()
	}
	log.Fatal(http.ListenAndServe(*self, nil))
}
