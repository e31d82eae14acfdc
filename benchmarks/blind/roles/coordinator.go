package main

import (
	"log"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

type view struct {
	Epoch    int
	Primary  string
	InSync   []string // the nodes that have every acknowledged write, with the primary
	Revision int      // of InSync within the epoch, so that a delayed change is ignored
}

type heartbeat struct {
	Node     string
	Healthy  bool
	Resigned int // an epoch in which the node will not serve as primary any more
}

type coordinator struct {
	sync.Mutex
	path     string
	view     view
	saved    bool
	resigned bool
	missed   map[string]int // heartbeats; counted, so that a pause of the coordinator adds none
}

func startCoordinator(directory string, nodes []string) {
	c := &coordinator{path: filepath.Join(directory, "view"), missed: map[string]int{}}
	c.view = view{Epoch: 1, Primary: nodes[0], InSync: nodes}
	if stored := readRecords[view](c.path); stored != nil {
		c.view = stored[0]
	}
	handle("/heartbeat", c.heartbeat)
	handle("/in-sync", c.changeInSync)
	go func() {
		for range time.Tick(heartbeatInterval) {
			c.Lock()
			for _, node := range nodes {
				c.missed[node]++
			}
			c.Unlock()
		}
	}()
}

// heartbeat appoints the sender if a primary is needed and the sender can be one.
func (c *coordinator) heartbeat(beat heartbeat) (view, error) {
	c.Lock()
	defer c.Unlock()
	if beat.Node == c.view.Primary && beat.Resigned == c.view.Epoch {
		c.resigned = true
	}
	if beat.Healthy {
		c.missed[beat.Node] = 0
		if (c.resigned || !c.isAlive(c.view.Primary)) && c.isEligible(beat.Node) {
			c.appoint(beat.Node)
		}
	}
	return c.savedView()
}

func (c *coordinator) isAlive(node string) bool {
	return c.missed[node] < missedHeartbeats
}

func (c *coordinator) isEligible(node string) bool {
	if *uncleanPromotion && !slices.ContainsFunc(c.view.InSync, c.isAlive) {
		return true
	}
	return slices.Contains(c.view.InSync, node)
}

func (c *coordinator) appoint(primary string) {
	inSync := []string{primary}
	for _, node := range c.view.InSync {
		if node != primary && c.isAlive(node) {
			inSync = append(inSync, node)
		}
	}
	c.view = view{Epoch: c.view.Epoch + 1, Primary: primary, InSync: inSync}
	c.saved, c.resigned = false, false
}

func (c *coordinator) changeInSync(wanted view) (view, error) {
	c.Lock()
	defer c.Unlock()
	if wanted.Epoch == c.view.Epoch && wanted.Revision > c.view.Revision {
		c.view, c.saved = wanted, false
	}
	return c.savedView()
}

// savedView returns the view once it is on the disk; nobody may learn of it earlier.
func (c *coordinator) savedView() (view, error) {
	if !c.saved {
		if err := replaceFile(c.path, encodeRecord(c.view)); err != nil {
			return view{}, err
		}
		c.saved = true
		log.Printf("view %+v", c.view)
	}
	return c.view, nil
}
