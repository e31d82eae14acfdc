package main

import (
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"
)

// An operation is what a client asks for. Values are JSON texts.
type operation struct {
	Method, Key, Expected, Value string
}

// A node is a data node. As a backup it forwards the operations of its clients.
type node struct {
	self, coordinator string
	nodes             []string
	replica           *replica
	view              atomic.Pointer[view]
	resigned          atomic.Int64
	requests          chan *request
}

func startNode(directory, self, coordinator string, nodes []string) *node {
	n := &node{self: self, coordinator: coordinator, nodes: nodes, requests: make(chan *request)}
	n.replica = openReplica(filepath.Join(directory, "log"))
	n.view.Store(&view{})
	handle("/execute", n.execute)
	handle("/update", func(u update) (any, error) { return nil, n.replica.accept(u) })
	handle("/healthy", func(any) (any, error) { return nil, n.replica.repair() })
	go n.sendHeartbeats()
	go n.awaitAppointments()
	return n
}

func (n *node) sendHeartbeats() {
	for ; ; time.Sleep(heartbeatInterval) {
		beat := heartbeat{n.self, !n.replica.failing.Load(), int(n.resigned.Load())}
		if current, err := call[view](n.coordinator, "/heartbeat", beat, peerTimeout); err == nil {
			n.view.Store(&current)
		}
	}
}

func (n *node) awaitAppointments() {
	for range time.Tick(heartbeatInterval / 2) {
		current := *n.view.Load()
		if n.replica.repair() != nil || !n.isAppointed(current) {
			continue
		}
		state, err := n.replica.beginEpoch(current.Epoch)
		if *restartUnnoticed && errors.Is(err, errRefused) {
			continue
		}
		if err == nil {
			err = (&primary{node: n, view: current, state: state}).serve()
		}
		log.Printf("resigning from epoch %d: %v", current.Epoch, err)
		n.resigned.Store(int64(current.Epoch))
	}
}

func (n *node) isAppointed(current view) bool {
	return current.Primary == n.self && int64(current.Epoch) != n.resigned.Load()
}

// execute hands an operation to the primary on this node.
func (n *node) execute(op operation) (json.RawMessage, error) {
	if !n.isAppointed(*n.view.Load()) {
		return nil, errRefused
	}
	r := &request{operation: op, done: make(chan error, 1)}
	select {
	case n.requests <- r:
		err := <-r.done
		return json.RawMessage(r.result), err
	case <-time.After(peerTimeout):
		return nil, errRefused
	}
}

func (n *node) route(op operation) (json.RawMessage, error) {
	address := n.view.Load().Primary
	if address == "" || address == n.self {
		return n.execute(op)
	}
	result, err := call[json.RawMessage](address, "/execute", op, forwardTimeout)
	if *forwardRepeated && err != nil {
		return call[json.RawMessage](n.view.Load().Primary, "/execute", op, forwardTimeout)
	}
	return result, err
}

// ServeHTTP serves clients: GET /KEY reads, PUT /KEY writes, POST /KEY compares and sets.
func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var values [2]json.RawMessage // the expected one and the new one
	var err error
	switch r.Method {
	case http.MethodPut:
		err = json.NewDecoder(r.Body).Decode(&values[1])
	case http.MethodPost:
		err = json.NewDecoder(r.Body).Decode(&values)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	result, err := n.route(operation{r.Method, r.URL.Path, string(values[0]), string(values[1])})
	respond(w, result, err)
}
