package main

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
)

// errSilent spares other clients the locks of a transaction that would only time out.
var errSilent = errors.New("a shard does not answer")

// A transactionID is random, so that none comes again after a restart.
type transactionID uint64

type transfer struct {
	From   int `json:",string"`
	To     int `json:",string"`
	Amount int
}

func (t transfer) isValid() bool {
	return t.Amount > 0 && min(t.From, t.To) >= 0 && max(t.From, t.To) < accountCount
}

// A coordinator runs the transactions of this node's clients.
type coordinator struct {
	self      int
	peers     []*peer
	decisions *decisions
}

// transfer returns false if the payer has too little money.
func (c *coordinator) transfer(t transfer) (bool, error) {
	if !t.isValid() {
		return false, errors.New("no such account, or the amount is not positive")
	}
	changes := c.split(t)
	shards := slices.Sorted(maps.Keys(changes))
	if slices.ContainsFunc(shards, func(shard int) bool { return c.peers[shard].silent.Load() }) {
		return false, errSilent
	}
	id := transactionID(rand.Uint64())
	c.decisions.beginVoting(id)
	defer c.decisions.endVoting(id)
	for i, shard := range shards {
		agreed, err := call[bool](c.peers[shard], "/prepare", part{id, c.self, changes[shard]})
		if err != nil || !agreed {
			c.announceAbort(id, shards[:i+1])
			return false, err
		}
	}
	c.decisions.commit(id, shards)
	return true, nil
}

// split returns the changes of a transfer by shard.
func (c *coordinator) split(t transfer) map[int]amounts {
	payer := findOwner(t.From, c.peers)
	payee := findOwner(t.To, c.peers)
	changes := map[int]amounts{payer: {}, payee: {}}
	changes[payer][t.From] -= t.Amount
	changes[payee][t.To] += t.Amount
	return changes
}

// announceAbort tries once. A shard that misses the message will ask.
func (c *coordinator) announceAbort(id transactionID, shards []int) {
	for _, shard := range shards {
		go call[any](c.peers[shard], "/finish", []outcome{{ID: id, State: aborted}})
	}
}

// read returns the balances of all accounts at one moment.
func (c *coordinator) read(any) (amounts, error) {
	if slices.ContainsFunc(c.peers, func(p *peer) bool { return p.silent.Load() }) {
		return nil, errSilent
	}
	id := transactionID(rand.Uint64())
	all := amounts{}
	for i, p := range c.peers {
		balances, err := call[amounts](p, "/lock", id)
		if err != nil {
			go unlock(id, c.peers[:i+1])
			return nil, err
		}
		maps.Copy(all, balances)
	}
	if !unlock(id, c.peers) {
		return nil, errors.New("a read lock was lost")
	}
	return all, nil
}

// unlock returns whether every shard confirms that the read still had its lock.
func unlock(id transactionID, peers []*peer) bool {
	confirmations := make(chan bool, len(peers))
	for _, p := range peers {
		go func() {
			held, err := call[bool](p, "/unlock", id)
			confirmations <- err == nil && held
		}()
	}
	for range peers {
		if !<-confirmations {
			return false
		}
	}
	return true
}
