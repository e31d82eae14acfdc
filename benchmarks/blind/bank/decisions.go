package main

import (
	"log"
	"slices"
	"sync"
	"time"
)

type state string

const (
	undecided state = "undecided"
	committed state = "committed"
	aborted   state = "aborted"
)

type outcome struct {
	ID    transactionID
	State state
	Time  int64 // of a commit, in nanoseconds on the coordinator's wall clock
}

// A decision is a commit, and a record of the log. A later record replaces an earlier one.
type decision struct {
	Outcome outcome
	Waiting []int     // the shards that have not confirmed it
	since   time.Time // when this process made it or found it in the log
}

// decisions is what a coordinator knows about its transfers. Aborts are not logged.
type decisions struct {
	sync.Mutex
	journal journal[decision]
	voting  map[transactionID]bool
	commits map[transactionID]decision
	wakeups []chan struct{} // by shard, for its deliveries
}

func openDecisions(path string, peers []*peer) *decisions {
	d := &decisions{voting: map[transactionID]bool{}, commits: map[transactionID]decision{}}
	d.journal = openJournal(path, func(logged decision) {
		logged.since = time.Now()
		d.apply(logged)
	})
	for range peers {
		d.wakeups = append(d.wakeups, make(chan struct{}, 1))
	}
	for shard, p := range peers {
		d.wake(shard)
		go d.deliver(shard, p)
	}
	handle(peerRoutes, "/outcome", d.lookUp)
	return d
}

func (d *decisions) apply(commit decision) {
	if len(commit.Waiting) == 0 {
		delete(d.commits, commit.Outcome.ID)
	} else {
		d.commits[commit.Outcome.ID] = commit
	}
}

func (d *decisions) beginVoting(id transactionID) {
	d.Lock()
	defer d.Unlock()
	d.voting[id] = true
}

// endVoting aborts the transfer, unless it has been committed.
func (d *decisions) endVoting(id transactionID) {
	d.Lock()
	defer d.Unlock()
	delete(d.voting, id)
}

func (d *decisions) commit(id transactionID, shards []int) {
	d.Lock()
	defer d.Unlock()
	now := time.Now()
	commit := decision{outcome{id, committed, now.UnixNano()}, slices.Clone(shards), now}
	d.journal.add(commit)
	d.apply(commit)
	for _, shard := range shards {
		d.wake(shard)
	}
}

func (d *decisions) lookUp(id transactionID) (outcome, error) {
	d.Lock()
	defer d.Unlock()
	if commit, found := d.commits[id]; found {
		return commit.Outcome, nil
	}
	if d.voting[id] && !*undecidedIsAborted {
		return outcome{ID: id, State: undecided}, nil
	}
	return outcome{ID: id, State: aborted}, nil
}

func (d *decisions) wake(shard int) {
	select {
	case d.wakeups[shard] <- struct{}{}:
	default: // a delivery is due already
	}
}

// deliver sends commits to one shard, in batches, until it has confirmed them.
func (d *decisions) deliver(shard int, p *peer) {
	for range d.wakeups[shard] {
		time.Sleep(batchDelay)
		batch := d.listWaiting(shard)
		if len(batch) == 0 {
			continue
		}
		if _, err := call[any](p, "/finish", batch); err != nil {
			log.Printf("%d commits were not delivered: %v", len(batch), err)
			if *deliveryGivenUp {
				d.stopWaiting(shard, batch, deliveryLimit)
			}
			time.Sleep(redeliveryDelay)
			d.wake(shard)
			continue
		}
		d.stopWaiting(shard, batch, 0)
	}
}

func (d *decisions) listWaiting(shard int) (batch []outcome) {
	d.Lock()
	defer d.Unlock()
	for _, commit := range d.commits {
		if slices.Contains(commit.Waiting, shard) {
			batch = append(batch, commit.Outcome)
		}
	}
	return batch
}

// stopWaiting takes a shard off the commits that have reached an age.
// A commit that waits for no shard is forgotten.
func (d *decisions) stopWaiting(shard int, batch []outcome, age time.Duration) {
	d.Lock()
	defer d.Unlock()
	for _, o := range batch {
		commit := d.commits[o.ID]
		if time.Since(commit.since) < age {
			continue
		}
		commit.Waiting = slices.DeleteFunc(commit.Waiting, func(s int) bool { return s == shard })
		if len(commit.Waiting) == 0 {
			d.journal.add(commit)
		}
		d.apply(commit)
	}
}
