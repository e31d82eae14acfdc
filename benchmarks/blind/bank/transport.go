package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

var peerRoutes = http.NewServeMux()

var peerClient = http.Client{Timeout: peerTimeout, Transport: &http.Transport{
	DialContext:         (&net.Dialer{Timeout: peerTimeout}).DialContext,
	MaxIdleConnsPerHost: 64,
}}

// A peer is a node of the bank, possibly this one.
type peer struct {
	address string
	silent  atomic.Bool // it did not answer the last ping
}

func watchPeers(addresses []string) []*peer {
	handle(peerRoutes, "/ping", func(any) (any, error) { return nil, nil })
	var peers []*peer
	for _, address := range addresses {
		p := &peer{address: address}
		peers = append(peers, p)
		go func() {
			for range time.Tick(pingInterval) {
				_, err := call[any](p, "/ping", nil)
				p.silent.Store(err != nil)
			}
		}()
	}
	return peers
}

// call sends a request to a peer, once. After an error it may still be executed.
func call[Reply any](p *peer, path string, request any) (Reply, error) {
	var reply Reply
	body, err := json.Marshal(request)
	if err != nil {
		return reply, err
	}
	response, err := peerClient.Post("http://"+p.address+path, "application/json", bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return reply, err
	}
	if response.StatusCode != http.StatusOK {
		return reply, errors.New(string(bytes.TrimSpace(body)))
	}
	err = json.Unmarshal(body, &reply)
	return reply, err
}

// handle serves a function, which may return an error only if the request has no effect.
func handle[Request, Reply any](routes *http.ServeMux, path string, function func(Request) (Reply, error)) {
	routes.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		reply, err := function(request)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		json.NewEncoder(w).Encode(reply)
	})
}
