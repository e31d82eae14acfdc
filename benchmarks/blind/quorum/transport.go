package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"time"
)

const peerTimeout = time.Second

var peers = http.Client{
	Timeout: peerTimeout,
	Transport: &http.Transport{
		DialContext:         (&net.Dialer{Timeout: peerTimeout}).DialContext,
		MaxIdleConnsPerHost: 64,
	},
}

// call sends a request to a node, once.
func call(address, path string, request entry) (entry, error) {
	var reply entry
	body, err := json.Marshal(request)
	if err != nil {
		return reply, err
	}
	response, err := peers.Post("http://"+address+path, "application/json", bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return reply, err
	}
	if response.StatusCode != http.StatusOK {
		return reply, errors.New(response.Status)
	}
	err = json.Unmarshal(body, &reply)
	return reply, err
}

// handle lets nodes call a function.
func handle(path string, function func(entry) entry) {
	http.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		var request entry
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		json.NewEncoder(w).Encode(function(request))
	})
}
