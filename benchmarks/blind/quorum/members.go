package main

import (
	"errors"
	"log"
	"sync/atomic"
	"time"
)

const (
	pingInterval = time.Second
	missedPings  = 4 // after so many a node counts as down, and gets only pings
)

var errNoMajority = errors.New("no majority has answered")

type member struct {
	address string
	missed  atomic.Int64 // pings; counted, so that a pause of this node adds at most one
}

// members are all nodes, with this one.
type members []*member

func watchMembers(addresses []string) members {
	var all members
	for _, address := range addresses {
		m := &member{address: address}
		all = append(all, m)
		go m.watch()
	}
	return all
}

func (m *member) watch() {
	hasStarted := false
	for range time.Tick(pingInterval) {
		if _, err := call(m.address, "/ping", entry{}); err == nil {
			hasStarted = true
			m.missed.Store(0)
		} else if hasStarted && m.missed.Add(1) == missedPings {
			log.Printf("%s is down", m.address)
		}
	}
}

func (all members) listLiving() members {
	var living members
	for _, m := range all {
		if m.missed.Load() < missedPings {
			living = append(living, m)
		}
	}
	return living
}

// ask sends a request to the living nodes, and returns the replies of the first majority.
func (all members) ask(path string, request entry, timeout time.Duration) ([]entry, error) {
	living := all.listLiving()
	majority := len(all)/2 + 1
	if *majorityOfLiving {
		majority = len(living)/2 + 1
	}
	arrived := make(chan entry, len(living))
	for _, m := range living {
		go func() {
			if reply, err := call(m.address, path, request); err == nil {
				arrived <- reply
			}
		}()
	}
	expired := time.After(timeout)
	var replies []entry
	for len(replies) < majority {
		select {
		case reply := <-arrived:
			replies = append(replies, reply)
		case <-expired:
			return nil, errNoMajority
		}
	}
	return replies, nil
}
