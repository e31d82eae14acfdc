package main

import (
	"encoding/json"
	"log"
	"math"
	"math/rand/v2"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	tick            = 50 * time.Millisecond
	electionTicks   = 10 // so an election starts after 0.5 to 1 s
	snapshotEntries = 1000
	keptEntries     = 500 // before a snapshot, for followers that lag a little
)

// A node drives Raft. Only `requests` is used outside the goroutine of `run`.
type node struct {
	id, leader                        uint64
	applied, appliedTerm, snapshotted uint64

	raft   *raft.RawNode
	memory *raft.MemoryStorage
	hard   *pb.HardState
	disk   *disk
	peers  *transport
	state  state

	requests        chan *request
	pending         map[uint64]*request // by number
	session, number uint64
	leaseEnd        int64
}

func newNode(id uint64, peers []string, dir string) *node {
	n := &node{
		id: id, memory: raft.NewMemoryStorage(), disk: openDisk(dir), session: rand.Uint64(),
		requests: make(chan *request, queueLength), pending: map[uint64]*request{},
	}
	initial := &pb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &pb.ConfState{}}
	for i := range peers {
		initial.ConfState.Voters = append(initial.ConfState.Voters, uint64(i+1))
	}
	snapshot := n.disk.loadSnapshot(&pb.Snapshot{Data: []byte("{}"), Metadata: initial})
	hard, entries := n.disk.loadLog(snapshot.Metadata)
	// Entries that the snapshot has overruled must not stay in front of new ones.
	if len(entries) == 0 {
		must(n.disk.replaceLog(hard, nil))
	}
	n.hard = hard
	n.restore(snapshot)
	must(n.memory.SetHardState(hard))
	must(n.memory.Append(entries))
	n.raft = checked(raft.NewRawNode(&raft.Config{
		ID: id, ElectionTick: electionTicks, HeartbeatTick: 1, CheckQuorum: true, PreVote: true,
		Storage: n.memory, Applied: n.applied, MaxSizePerMsg: 1 << 16, MaxInflightMsgs: 256,
		Logger: &raft.DefaultLogger{Logger: log.Default()},
	}))
	n.peers = newTransport(id, peers)
	return n
}

func (n *node) run() {
	ticks := time.Tick(tick)
	for {
		select {
		case <-ticks:
			n.raft.Tick()
			n.disk.tick()
			n.expire()
		case m := <-n.peers.received:
			n.raft.Step(m) // a message that is refused counts as lost
		case r := <-n.requests:
			n.accept(r)
		}
		for range len(n.requests) {
			n.accept(<-n.requests)
		}
		for range len(n.peers.received) {
			n.raft.Step(<-n.peers.received)
		}
		for n.submit(); n.raft.HasReady(); n.submit() {
			n.handle(n.raft.Ready())
		}
	}
}

func (n *node) handle(ready raft.Ready) {
	if *ackBeforeWrite {
		n.peers.send(ready.Messages)
		n.persist(ready)
	} else {
		n.persist(ready)
		n.peers.send(ready.Messages)
	}
	if ready.SoftState != nil && ready.Lead != n.leader {
		n.leader = ready.Lead
		n.leaderChanged()
	}
	n.appended(ready.Entries)
	for _, e := range ready.CommittedEntries {
		n.apply(e)
	}
	n.answerReads(ready.ReadStates)
	n.raft.Advance(ready)
	for _, m := range ready.Messages {
		if m.GetType() == pb.MsgSnap { // if it is lost, the follower rejects the next entries
			n.raft.ReportSnapshot(m.GetTo(), raft.SnapshotFinish)
		}
	}
	if n.applied >= n.snapshotted+snapshotEntries {
		n.snapshot()
	}
}

func (n *node) persist(ready raft.Ready) {
	if !raft.IsEmptyHardState(ready.HardState) {
		n.hard = ready.HardState
	}
	if !raft.IsEmptySnap(ready.Snapshot) {
		if *receivedSnapshotNotSaved {
			mustWrite(n.disk.append(n.hard, ready.Entries))
		} else {
			mustWrite(n.disk.compact(ready.Snapshot, n.hard, ready.Entries))
		}
		n.restore(ready.Snapshot)
	} else if ready.MustSync {
		mustWrite(n.disk.append(n.hard, ready.Entries))
	}
	must(n.memory.Append(ready.Entries))
}

func (n *node) restore(snapshot *pb.Snapshot) {
	must(n.memory.ApplySnapshot(snapshot))
	n.state.restore(snapshot.Data)
	n.applied, n.appliedTerm = snapshot.Metadata.GetIndex(), snapshot.Metadata.GetTerm()
	n.snapshotted = n.applied
}

func (n *node) snapshot() {
	snapshot := checked(n.memory.CreateSnapshot(n.applied, nil, checked(json.Marshal(n.state))))
	rest := checked(n.memory.Entries(n.applied+1, checked(n.memory.LastIndex())+1, math.MaxUint64))
	mustWrite(n.disk.compact(snapshot, n.hard, rest))
	must(n.memory.Compact(n.applied - keptEntries))
	n.snapshotted = n.applied
}
