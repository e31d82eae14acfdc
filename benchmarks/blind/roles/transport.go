package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"time"
)

// errRefused means that a request was not executed. After any other error it may have been.
var errRefused = errors.New("not executed")

var peers = http.Client{Transport: &http.Transport{
	DialContext:         (&net.Dialer{Timeout: peerTimeout}).DialContext,
	MaxIdleConnsPerHost: 64, // one for each client whose request is being forwarded
}}

// call sends a request to another node, once.
func call[Reply any](address, path string, request any, timeout time.Duration) (Reply, error) {
	var reply Reply
	body, err := json.Marshal(request)
	if err != nil {
		return reply, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	post, err := http.NewRequestWithContext(ctx, "POST", "http://"+address+path, bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	response, err := peers.Do(post)
	if err != nil {
		var failed *net.OpError
		if errors.As(err, &failed) && failed.Op == "dial" {
			return reply, errRefused
		}
		return reply, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return reply, err
	}
	switch response.StatusCode {
	case http.StatusOK:
		err = json.Unmarshal(body, &reply)
	case http.StatusServiceUnavailable:
		err = errRefused
	default:
		err = errors.New(string(bytes.TrimSpace(body)))
	}
	return reply, err
}

// handle lets other nodes call a function.
func handle[Request, Reply any](path string, function func(Request) (Reply, error)) {
	http.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		reply, err := function(request)
		respond(w, reply, err)
	})
}

func respond(w http.ResponseWriter, reply any, err error) {
	switch {
	case err == nil:
		json.NewEncoder(w).Encode(reply)
	case errors.Is(err, errRefused):
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}
