package main

import (
	"cmp"
	"encoding/json"
	"sync"
)

// A version orders the writes of a key. The zero version means that there was none.
type version struct {
	Counter int64
	Nonce   uint64 // random, to tell apart writes with the same counter
}

// An entry is a message between nodes, and a record of the log.
type entry struct {
	Key     string
	Version version
	Value   json.RawMessage
}

func compareVersions(a, b entry) int {
	return cmp.Or(
		cmp.Compare(a.Version.Counter, b.Version.Counter),
		cmp.Compare(a.Version.Nonce, b.Version.Nonce),
	)
}

// A replica holds the latest entry of each key that this node has received.
type replica struct {
	sync.Mutex
	entries map[string]entry
	log     *logFile
}

func openReplica(directory string) *replica {
	entries := readLog(directory)
	return &replica{entries: entries, log: rewriteLog(directory, entries)}
}

func (r *replica) get(wanted entry) entry {
	r.Lock()
	defer r.Unlock()
	return r.entries[wanted.Key]
}

// put returns once the entry, or a later one of its key, is on the disk.
func (r *replica) put(e entry) entry {
	r.Lock()
	defer r.Unlock()
	if compareVersions(e, r.entries[e.Key]) > 0 {
		r.log.append(e)
		r.entries[e.Key] = e
	}
	return entry{}
}
