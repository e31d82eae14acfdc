package main

import (
	"maps"
	"sync"
	"time"
)

// amounts are balances, or changes to them, by account.
type amounts map[int]int

// A part is what a transfer changes on one shard.
type part struct {
	ID          transactionID
	Coordinator int
	Changes     amounts
}

// A shardRecord has one of its two fields.
type shardRecord struct {
	Prepared *part    `json:",omitempty"`
	Finished *outcome `json:",omitempty"`
}

// A shard owns some accounts, and takes part in the transactions on them.
type shard struct {
	sync.Mutex
	peers     []*peer
	journal   journal[shardRecord]
	locks     lockQueue
	balances  amounts
	changedAt map[int]int64 // by account, the time of its last commit
	inDoubt   map[transactionID]part
}

func findOwner(account int, peers []*peer) int {
	return account % len(peers)
}

func startShard(path string, self int, peers []*peer) {
	s := &shard{peers: peers, balances: amounts{}, changedAt: map[int]int64{}}
	s.inDoubt = map[transactionID]part{}
	for account := range accountCount {
		if findOwner(account, peers) == self {
			s.balances[account] = openingBalance
		}
	}
	s.journal = openJournal(path, s.apply)
	for _, p := range maps.Clone(s.inDoubt) {
		if !*locksNotRestored {
			s.locks.enqueue(p.ID, p.Changes)
		}
		go s.inquire(p)
	}
	handle(peerRoutes, "/prepare", s.prepare)
	handle(peerRoutes, "/finish", s.finish)
	handle(peerRoutes, "/lock", s.lockAndRead)
	handle(peerRoutes, "/unlock", func(id transactionID) (bool, error) { return s.locks.release(id), nil })
}

func (s *shard) record(r shardRecord) {
	s.journal.add(r)
	s.apply(r)
}

func (s *shard) apply(r shardRecord) {
	if r.Prepared != nil {
		s.inDoubt[r.Prepared.ID] = *r.Prepared
		return
	}
	if r.Finished.State == committed {
		s.book(s.inDoubt[r.Finished.ID].Changes, r.Finished.Time)
	}
	delete(s.inDoubt, r.Finished.ID)
}

func (s *shard) book(changes amounts, committedAt int64) {
	for account, change := range changes {
		if *olderCommitSkipped && committedAt <= s.changedAt[account] {
			continue
		}
		s.balances[account] += change
		s.changedAt[account] = committedAt
	}
}

// prepare returns the shard's vote, which is false if an account would be overdrawn.
func (s *shard) prepare(p part) (bool, error) {
	if err := s.locks.acquire(p.ID, p.Changes); err != nil {
		return false, err
	}
	s.Lock()
	defer s.Unlock()
	for account, change := range p.Changes {
		if s.balances[account]+change < 0 {
			s.locks.release(p.ID)
			return false, nil
		}
	}
	s.record(shardRecord{Prepared: &p})
	go s.inquire(p)
	return true, nil
}

// finish ignores the outcomes of transfers that are not in doubt, so they may come twice.
func (s *shard) finish(outcomes []outcome) (any, error) {
	s.Lock()
	defer s.Unlock()
	for _, o := range outcomes {
		if _, found := s.inDoubt[o.ID]; found {
			s.record(shardRecord{Finished: &o})
			s.locks.release(o.ID)
		}
	}
	return nil, nil
}

// inquire asks the coordinator for the outcome, for as long as the transfer is in doubt.
func (s *shard) inquire(p part) {
	for {
		time.Sleep(inquiryInterval)
		if !s.isInDoubt(p.ID) {
			return
		}
		o, err := call[outcome](s.peers[p.Coordinator], "/outcome", p.ID)
		if err == nil && o.State != undecided {
			s.finish([]outcome{o})
		}
	}
}

func (s *shard) isInDoubt(id transactionID) bool {
	s.Lock()
	defer s.Unlock()
	_, found := s.inDoubt[id]
	return found
}

func (s *shard) lockAndRead(id transactionID) (amounts, error) {
	if err := s.locks.acquire(id, nil); err != nil {
		return nil, err
	}
	time.AfterFunc(readLockLifetime, func() { s.locks.release(id) })
	s.Lock()
	defer s.Unlock()
	return maps.Clone(s.balances), nil
}
