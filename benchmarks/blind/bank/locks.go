package main

import (
	"errors"
	"slices"
	"sync"
	"time"
)

// A lock of a transfer covers some accounts. That of a read names none, and covers the shard.
type lock struct {
	owner    transactionID
	accounts amounts
	released chan struct{}
}

func (l *lock) conflictsWith(other *lock) bool {
	for account := range l.accounts {
		if _, shared := other.accounts[account]; shared {
			return true
		}
	}
	return l.isRead() != other.isRead()
}

func (l *lock) isRead() bool {
	return l.accounts == nil
}

// A lockQueue grants locks in the order of their requests, so that reads starve no transfer.
type lockQueue struct {
	sync.Mutex
	locks []*lock
}

// enqueue requests a lock, and returns the locks that have to be released first.
func (q *lockQueue) enqueue(owner transactionID, accounts amounts) (blockers []*lock) {
	q.Lock()
	defer q.Unlock()
	wanted := &lock{owner, accounts, make(chan struct{})}
	for _, earlier := range q.locks {
		if wanted.conflictsWith(earlier) {
			blockers = append(blockers, earlier)
		}
	}
	q.locks = append(q.locks, wanted)
	return blockers
}

func (q *lockQueue) acquire(owner transactionID, accounts amounts) error {
	timeout := time.After(lockTimeout)
	for _, blocker := range q.enqueue(owner, accounts) {
		select {
		case <-blocker.released:
		case <-timeout:
			q.release(owner)
			return errors.New("an account is locked")
		}
	}
	return nil
}

// release returns whether the owner still had its lock.
func (q *lockQueue) release(owner transactionID) bool {
	q.Lock()
	defer q.Unlock()
	i := slices.IndexFunc(q.locks, func(l *lock) bool { return l.owner == owner })
	if i < 0 {
		return false
	}
	close(q.locks[i].released)
	q.locks = slices.Delete(q.locks, i, i+1)
	return true
}
