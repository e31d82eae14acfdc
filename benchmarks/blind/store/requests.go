package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	retryAfter     = time.Second
	leaderTimeout  = time.Second
	requestTimeout = 10 * time.Second
	lease          = electionTicks * tick / 2
)

type reply struct {
	status int
	body   string
}

type request struct {
	command
	client        context.Context
	done          chan reply
	arrived, sent time.Time
	submitted     bool
	round         string // of a read: the question for the read index that it waits for
	index         uint64 // the read index, or the place of a write in the log
}

func (r *request) reads() bool { return r.Method == http.MethodGet }

func (n *node) accept(r *request) {
	n.number++
	r.Session, r.Number, r.Time = n.session, n.number, r.arrived.UnixMicro()
	n.pending[r.Number] = r
}

func (n *node) answer(r *request, status int, body string) {
	delete(n.pending, r.Number)
	r.done <- reply{status, body}
}

// submit hands new requests to Raft, and those that may have been lost.
func (n *node) submit() {
	now, oldest, round := time.Now(), n.number, ""
	for number := range n.pending {
		oldest = min(oldest, number)
	}
	for _, r := range n.pending {
		switch {
		case r.reads() && n.readsLocally():
			n.answer(r, http.StatusOK, n.state.read(r.Key))
		case n.leader == raft.None || now.Sub(r.sent) < retryAfter:
		case !r.reads():
			r.Oldest, r.sent, r.submitted = oldest, now, true
			n.raft.Propose(checked(json.Marshal(r.command))) // if dropped, it is sent again
		case r.index == 0 && !n.justElected(): // the library does not wait for this on a single node
			if round == "" { // never used again: a late answer must not confirm a later read
				n.number++
				round = fmt.Sprint(n.session, n.number)
				n.raft.ReadIndex([]byte(round))
			}
			r.round, r.sent, r.submitted = round, now, true
		}
	}
}

func (n *node) justElected() bool { return n.leader == n.id && n.appliedTerm < n.hard.GetTerm() }

func (n *node) readsLocally() bool {
	return *leaderReadsLocally && n.leader == n.id && !n.justElected() ||
		*newLeaderReadsEarly && n.justElected() ||
		*leaseOnWallClock && time.Now().UnixMicro() < n.leaseEnd
}

func (n *node) answerReads(confirmed []raft.ReadState) {
	for _, r := range n.pending {
		for _, read := range confirmed {
			if r.round == string(read.RequestCtx) {
				r.index = read.Index
				if n.leader == n.id {
					n.leaseEnd = r.sent.Add(lease).UnixMicro()
				}
			}
		}
		if r.reads() && r.index != 0 && (r.index <= n.applied || *readBeforeApply) {
			n.answer(r, http.StatusOK, n.state.read(r.Key))
		}
	}
}

// decode returns the command of an entry, and the request that waits for it on this node, if any.
func (n *node) decode(e *pb.Entry) (c command, r *request) {
	if len(e.Data) > 0 {
		must(json.Unmarshal(e.Data, &c))
	}
	if c.Session == n.session {
		r = n.pending[c.Number]
	}
	return c, r
}

func (n *node) appended(entries []*pb.Entry) {
	if *replyByIndex && n.leader == n.id {
		for _, e := range entries {
			if _, r := n.decode(e); r != nil {
				r.index = e.GetIndex()
			}
		}
	}
}

func (n *node) apply(e *pb.Entry) {
	c, waiting := n.decode(e)
	result := strconv.FormatBool(len(e.Data) == 0 || n.state.apply(c))
	n.applied, n.appliedTerm = e.GetIndex(), e.GetTerm()
	for _, r := range n.pending {
		if r == waiting || *replyByIndex && !r.reads() && r.index == e.GetIndex() {
			n.answer(r, http.StatusOK, result)
		}
	}
}

func (n *node) leaderChanged() {
	for _, r := range n.pending {
		r.sent = time.Time{}
		if *refusedAtLeaderChange && r.submitted {
			n.answer(r, http.StatusServiceUnavailable, "the leader has changed")
		}
	}
}

func (n *node) expire() {
	for _, r := range n.pending {
		if waited := time.Since(r.arrived); !r.submitted && waited > leaderTimeout {
			n.answer(r, http.StatusServiceUnavailable, "no leader")
		} else if waited > requestTimeout || r.client.Err() != nil {
			n.answer(r, http.StatusGatewayTimeout, "timed out")
		}
	}
}
