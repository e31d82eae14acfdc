package main

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"
)

// attemptTimeouts say how long each attempt to reach a majority may take.
var attemptTimeouts = []time.Duration{peerTimeout / 4, peerTimeout / 2, peerTimeout}

// errRefused means that a request was not executed. After any other error it may have been.
var errRefused = errors.New("not executed")

// A coordinator carries out the operations of this node's clients. It keeps nothing between them.
type coordinator struct {
	members members
}

// ServeHTTP serves clients: GET /KEY reads, PUT /KEY writes.
func (c coordinator) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var value json.RawMessage
	var err error
	switch r.Method {
	case http.MethodGet:
		value, err = c.read(r.URL.Path)
	case http.MethodPut:
		if err := json.NewDecoder(r.Body).Decode(&value); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		err = c.write(r.URL.Path, value)
	default:
		http.Error(w, "only GET and PUT are supported", http.StatusMethodNotAllowed)
		return
	}
	switch {
	case err == nil:
		json.NewEncoder(w).Encode(value)
	case errors.Is(err, errRefused):
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func (c coordinator) read(key string) (json.RawMessage, error) {
	replies, err := c.askRepeatedly("/get", entry{Key: key})
	if err != nil {
		return nil, errRefused
	}
	oldest := slices.MinFunc(replies, compareVersions)
	latest := slices.MaxFunc(replies, compareVersions)
	if oldest.Version != latest.Version { // a later read might otherwise miss the latest
		if _, err := c.askRepeatedly("/put", latest); err != nil {
			return nil, errRefused
		}
	}
	return latest.Value, nil
}

func (c coordinator) write(key string, value json.RawMessage) error {
	chosen, err := c.chooseVersion(key)
	if err != nil {
		return errRefused
	}
	for attempt, timeout := range attemptTimeouts {
		if *retryRenumbered && attempt > 0 {
			if chosen, err = c.chooseVersion(key); err != nil {
				return err
			}
		}
		if _, err = c.members.ask("/put", entry{key, chosen, value}, timeout); err == nil {
			return nil
		}
	}
	return err
}

// chooseVersion returns a version above that of every completed operation on the key.
func (c coordinator) chooseVersion(key string) (version, error) {
	if *versionFromClock {
		return version{time.Now().UnixNano(), rand.Uint64()}, nil
	}
	replies, err := c.askRepeatedly("/get", entry{Key: key})
	if err != nil {
		return version{}, err
	}
	latest := slices.MaxFunc(replies, compareVersions)
	return version{latest.Version.Counter + 1, rand.Uint64()}, nil
}

func (c coordinator) askRepeatedly(path string, request entry) ([]entry, error) {
	for _, timeout := range attemptTimeouts {
		if replies, err := c.members.ask(path, request, timeout); err == nil {
			return replies, nil
		}
	}
	return nil, errNoMajority
}
