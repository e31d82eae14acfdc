package main

import (
	"maps"
	"sync"
)

const writesPerFlush = 500

// Store keeps new values in the memtable, and all others in the table.
type Store struct {
	folder string
	log    *Log
	full   chan struct{}

	mutex    sync.Mutex
	memtable map[string]string
	flushing map[string]string // the former memtable, while it is written to the table
	table    map[string]string // replaced by each flush, never changed
	cache    map[string]string
	writes   int
}

func (s *Store) get(key string) string {
	s.mutex.Lock()
	value, isCached := s.cache[key]
	if !isCached {
		value = s.lookUp(key)
		if cacheFilledLate {
			s.mutex.Unlock()
			s.mutex.Lock()
		}
		s.cache[key] = value
	}
	s.mutex.Unlock()
	return value
}

func (s *Store) put(key, value string) {
	s.mutex.Lock()
	s.write(key, value)
	s.mutex.Unlock()
}

func (s *Store) compareAndSet(key, old, value string) bool {
	s.mutex.Lock()
	isSame := s.lookUp(key) == old
	if checkThenWrite {
		s.mutex.Unlock()
		s.mutex.Lock()
	}
	if isSame {
		s.write(key, value)
	}
	s.mutex.Unlock()
	return isSame
}

func (s *Store) lookUp(key string) string {
	for _, level := range []map[string]string{s.memtable, s.flushing, s.table} {
		if value, isThere := level[key]; isThere {
			return value
		}
	}
	return "null"
}

func (s *Store) write(key, value string) {
	s.log.add(key, value)
	s.memtable[key] = value
	delete(s.cache, key)
	s.writes++
	if s.writes == writesPerFlush {
		s.full <- struct{}{}
	}
}

func (s *Store) flushWhenFull() {
	for range s.full {
		s.flush()
	}
}

// flush merges the memtable into the table, and deletes the segments of the log that it covered.
func (s *Store) flush() {
	segment := s.log.prepare()
	s.mutex.Lock()
	s.flushing, s.memtable, s.writes = s.memtable, map[string]string{}, 0
	if logSwitchedLate {
		s.mutex.Unlock()
		s.mutex.Lock()
	}
	s.log.switchTo(segment)
	merged := maps.Clone(s.table)
	maps.Copy(merged, s.flushing)
	s.mutex.Unlock()

	saveTable(s.folder, Table{FirstSegment: segment.number, Values: merged})

	s.mutex.Lock()
	s.flushing = nil
	if readDuringFlush {
		s.mutex.Unlock()
		s.mutex.Lock()
	}
	s.table = merged
	s.mutex.Unlock()
	s.log.deleteBefore(segment.number)
}
