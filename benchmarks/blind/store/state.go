package main

import (
	"encoding/json"
	"maps"
	"net/http"
)

// A command is an entry of the log.
type command struct {
	Method, Key, Old, Value string
	Session                 uint64 // drawn at each start of a node
	Number                  uint64 // counts within the session
	Oldest                  uint64 // nobody waits for a lower number any more
	Time                    int64
}

type item struct {
	Value    string
	Modified int64
}

// A session remembers results, so that a command that is proposed again is applied once.
type session struct {
	Oldest  uint64
	Results map[uint64]bool
}

type state struct {
	Items    map[string]item
	Sessions map[uint64]*session
}

// apply returns whether the command took effect.
func (s *state) apply(c command) bool {
	known := s.Sessions[c.Session]
	if known == nil {
		known = &session{Results: map[uint64]bool{}}
		s.Sessions[c.Session] = known
	}
	result, repeated := known.Results[c.Number]
	if (repeated || c.Number < known.Oldest) && !*retryAppliedTwice {
		return result
	}
	known.Oldest = max(known.Oldest, c.Oldest)
	maps.DeleteFunc(known.Results, func(number uint64, _ bool) bool { return number < known.Oldest })
	known.Results[c.Number] = s.change(c)
	return known.Results[c.Number]
}

func (s *state) change(c command) bool {
	modified := s.Items[c.Key].Modified
	if c.Method == http.MethodPost {
		if s.read(c.Key) != c.Old {
			return false
		}
		s.Items[c.Key] = item{c.Value, modified}
	} else if !*newestTimestampWins || c.Time >= modified {
		s.Items[c.Key] = item{c.Value, c.Time}
	}
	return true
}

func (s *state) read(key string) string {
	if found, ok := s.Items[key]; ok {
		return found.Value
	}
	return "null"
}

func (s *state) restore(snapshot []byte) {
	fresh := state{map[string]item{}, map[uint64]*session{}}
	must(json.Unmarshal(snapshot, &fresh))
	if *snapshotMerged {
		maps.Copy(fresh.Items, s.Items)
	}
	*s = fresh
}
