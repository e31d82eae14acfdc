// A key-value store without a leader, in which each key is an ABD register.
//
// Every node holds every key, and coordinates the operations of its own clients.
// The store is linearizable, whatever the clocks do, because of four rules:
//
//   - A write gets one version, which is above all that a majority has reported.
//   - A write or a read is answered only after a majority has its version or a later one.
//   - A majority is one of all nodes, whether they are reachable or not.
//   - A replica confirms and reports only what is on its disk.
package main

import (
	"flag"
	"log"
	"net"
	"net/http"
	"strings"
)

func main() {
	self := flag.String("self", "", "the address at which the other nodes reach this one")
	nodes := flag.String("nodes", "", "the addresses of all nodes, with commas")
	listen := flag.String("listen", "", "the address for clients")
	directory := flag.String("data", "", "the data directory")
	names := flag.String("mistake", "correct", "the mistakes to switch on, joined by +")
	flag.Parse()
	exitOn(switchOn(*names))

	replica := openReplica(*directory)
	handle("/get", replica.get)
	handle("/put", replica.put)
	handle("/ping", func(entry) entry { return entry{} })
	listener, err := net.Listen("tcp", *self)
	exitOn(err)
	go func() { log.Fatal(http.Serve(listener, nil)) }()

	members := watchMembers(strings.Split(*nodes, ","))
	log.Fatal(http.ListenAndServe(*listen, coordinator{members}))
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
