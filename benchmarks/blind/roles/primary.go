package main

import (
	"cmp"
	"errors"
	"fmt"
	"log"
	"maps"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

var errDeposed = errors.New("a later epoch has begun")

type request struct {
	operation
	result string
	done   chan error
}

// A primary serves one epoch, one batch of requests at a time. Any error ends the epoch.
type primary struct {
	node  *node
	view  view
	state update
}

func (p *primary) serve() error {
	log.Printf("primary of epoch %d at monotonic_ns=%d", p.view.Epoch, monotonicNanoseconds())
	ticker := time.NewTicker(2 * heartbeatInterval)
	defer ticker.Stop()
	returned := make(chan string, len(p.node.nodes))
	err := p.replicate(p.state)
	for err == nil {
		if p.isDeposed() {
			return errDeposed
		}
		select {
		case first := <-p.node.requests:
			err = p.commit(p.batchWith(first))
		case <-ticker.C:
			p.probeAbsent(returned)
		case backup := <-returned:
			err = p.admit(backup)
		}
	}
	return err
}

func (p *primary) isDeposed() bool {
	return p.node.view.Load().Epoch != p.view.Epoch
}

func (p *primary) batchWith(first *request) []*request {
	batch := []*request{first}
	for {
		select {
		case next := <-p.node.requests:
			batch = append(batch, next)
		default:
			return batch
		}
	}
}

func (p *primary) commit(batch []*request) error {
	written := map[string]string{}
	for _, r := range batch {
		current := cmp.Or(written[r.Key], p.state.Values[r.Key], "null")
		switch {
		case r.Method == http.MethodGet:
			r.result = current
		case r.Method == http.MethodPut || current == r.Expected:
			written[r.Key], r.result = r.Value, "true"
		default:
			r.result = "false"
		}
	}
	if len(written) > 0 {
		p.state.Sequence++
		maps.Copy(p.state.Values, written)
	}
	err := p.replicate(update{Epoch: p.state.Epoch, Sequence: p.state.Sequence, Values: written})
	if err != nil {
		err = fmt.Errorf("outcome unknown: %v", err) // never errRefused: a backup may have the batch
	}
	for _, r := range batch {
		r.done <- err
	}
	return err
}

// replicate returns without an error once every node that is still in sync has the update.
func (p *primary) replicate(u update) error {
	failures := make([]error, len(p.view.InSync))
	var sending sync.WaitGroup
	for i, address := range p.view.InSync {
		if address != p.node.self {
			sending.Add(1)
			go func() {
				defer sending.Done()
				_, failures[i] = call[any](address, "/update", u, peerTimeout)
			}()
		}
	}
	err := p.node.replica.accept(u)
	sending.Wait()
	if err != nil || errors.Join(failures...) == nil {
		return err
	}
	var confirmed []string
	for i, address := range p.view.InSync {
		if failures[i] == nil {
			confirmed = append(confirmed, address)
		}
	}
	return p.recordInSync(confirmed)
}

// recordInSync waits until the coordinator has recorded which nodes are in sync.
func (p *primary) recordInSync(nodes []string) error {
	p.view.InSync = nodes
	p.view.Revision++
	for ; !p.isDeposed(); time.Sleep(heartbeatInterval) {
		recorded, err := call[view](p.node.coordinator, "/in-sync", p.view, peerTimeout)
		if err == nil && recorded.Epoch == p.view.Epoch {
			return nil
		}
		if *droppedUnconfirmed && err != nil {
			return nil
		}
	}
	return errDeposed
}

// probeAbsent looks in the background for nodes that could be backups again.
func (p *primary) probeAbsent(returned chan<- string) {
	for _, address := range p.node.nodes {
		if slices.Contains(p.view.InSync, address) {
			continue
		}
		go func() {
			if _, err := call[any](address, "/healthy", nil, peerTimeout); err == nil {
				select {
				case returned <- address:
				default: // the next probe finds it again
				}
			}
		}()
	}
}

func (p *primary) admit(backup string) error {
	if slices.Contains(p.view.InSync, backup) {
		return nil
	}
	if _, err := call[any](backup, "/update", p.state, peerTimeout); err != nil {
		log.Printf("%s has not caught up: %v", backup, err)
		return nil
	}
	return p.recordInSync(append(slices.Clone(p.view.InSync), backup))
}

// monotonicNanoseconds reads the clock of a run's journal, which clock faults leave alone.
func monotonicNanoseconds() int64 {
	const clockMonotonic = 1
	var now syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&now)), 0)
	return now.Nano()
}
