package main

import (
	"maps"
	"os"
	"sync"
	"sync/atomic"
)

// compactAfter is the number of appended records after which the log is written anew.
const compactAfter = 500

// An update is a message from the primary, and a record of the log.
// One that is not whole and has no values only asks whether the primary is still accepted.
type update struct {
	Epoch    int
	Sequence int
	Whole    bool // the values replace all others
	Values   map[string]string
}

// A replica is the state of a data node, in memory and in its log.
type replica struct {
	sync.Mutex
	path     string
	state    update
	appended int
	saved    bool // whether the log is known to hold the state; not after a start or an error
	failing  atomic.Bool
}

func openReplica(path string) *replica {
	r := &replica{path: path, state: update{Whole: true, Values: map[string]string{}}}
	for _, record := range readRecords[update](path) {
		r.apply(record)
	}
	return r
}

func (r *replica) apply(u update) {
	if u.Whole {
		clear(r.state.Values)
	}
	r.state.Epoch, r.state.Sequence = u.Epoch, u.Sequence
	maps.Copy(r.state.Values, u.Values)
}

func (r *replica) isNext(u update) bool {
	switch {
	case u.Epoch != r.state.Epoch:
		return u.Whole && u.Epoch > r.state.Epoch
	case u.Whole:
		return u.Sequence >= r.state.Sequence
	case len(u.Values) == 0:
		return u.Sequence == r.state.Sequence
	default:
		return u.Sequence == r.state.Sequence+1
	}
}

// accept returns without an error once an update is on the disk.
func (r *replica) accept(u update) error {
	r.Lock()
	defer r.Unlock()
	if !r.isNext(u) {
		return errRefused
	}
	r.apply(u)
	switch {
	case u.Whole || !r.saved || r.appended >= compactAfter:
		return r.rewrite()
	case len(u.Values) == 0:
		return nil
	default:
		r.appended++
		return r.noteWrite(writeFile(r.path, encodeRecord(u), os.O_APPEND))
	}
}

func (r *replica) rewrite() error {
	isCompaction := r.appended >= compactAfter
	r.appended = 0
	if *compactedInPlace && isCompaction {
		return r.noteWrite(writeFile(r.path, encodeRecord(r.state), os.O_TRUNC))
	}
	return r.noteWrite(replaceFile(r.path, encodeRecord(r.state)))
}

func (r *replica) noteWrite(err error) error {
	r.saved = err == nil
	r.failing.Store(err != nil)
	return err
}

// repair tries the disk again after an error.
func (r *replica) repair() error {
	r.Lock()
	defer r.Unlock()
	if r.failing.Load() {
		return r.rewrite()
	}
	return nil
}

// beginEpoch shuts out earlier primaries, and returns a copy of the state.
// It refuses an epoch that has begun before: the backups may be ahead in that one.
func (r *replica) beginEpoch(epoch int) (update, error) {
	r.Lock()
	defer r.Unlock()
	if epoch <= r.state.Epoch {
		return update{}, errRefused
	}
	r.state.Epoch = epoch
	state := r.state
	state.Values = maps.Clone(state.Values)
	return state, r.rewrite()
}
