package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sync"
)

// Table is the content of the file "table": all values that precede a segment of the log.
type Table struct {
	FirstSegment int
	Values       map[string]string
}

// Segment is one file of the log.
type Segment struct {
	number int
	file   *os.File
}

// Log is the write-ahead log. Records wait in memory, and one sync saves all that have come.
type Log struct {
	folder string

	mutex   sync.Mutex
	current Segment
	waiting []record

	syncing sync.Mutex
	written *os.File // the segment that was written last
}

type record struct {
	file *os.File
	line []byte
}

func open(folder string) *Store {
	must(os.MkdirAll(folder, 0o755))
	syncFolder(filepath.Dir(folder))
	table := Table{Values: map[string]string{}}
	if text, err := os.ReadFile(filepath.Join(folder, "table")); !os.IsNotExist(err) {
		must(err)
		must(json.Unmarshal(text, &table))
	}
	wal := &Log{folder: folder, current: Segment{number: table.FirstSegment - 1}}
	for wal.replayNext(table.Values) {
	}
	segment := wal.prepare()
	wal.switchTo(segment)
	saveTable(folder, Table{FirstSegment: segment.number, Values: table.Values})
	wal.deleteBefore(segment.number)
	return &Store{
		folder:   folder,
		log:      wal,
		full:     make(chan struct{}, 1),
		memtable: map[string]string{},
		table:    table.Values,
		cache:    map[string]string{},
	}
}

// replayNext applies the next segment up to its first torn record, and returns whether it exists.
func (l *Log) replayNext(values map[string]string) bool {
	text, err := os.ReadFile(l.path(l.current.number + 1))
	if os.IsNotExist(err) {
		return false
	}
	must(err)
	l.current.number++
	for _, line := range bytes.Split(text, []byte("\n")) {
		var pair [2]string
		if json.Unmarshal(line, &pair) != nil {
			break
		}
		values[pair[0]] = pair[1]
	}
	return true
}

func (l *Log) add(key, value string) {
	line, err := json.Marshal([2]string{key, value})
	must(err)
	l.mutex.Lock()
	l.waiting = append(l.waiting, record{l.current.file, append(line, '\n')})
	l.mutex.Unlock()
}

// sync returns once all records that were added before it are on disk.
func (l *Log) sync() {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	l.mutex.Lock()
	records := l.waiting
	l.waiting = nil
	l.mutex.Unlock()
	for _, record := range records {
		if l.written != nil && l.written != record.file {
			must(l.written.Sync())
			must(l.written.Close())
		}
		l.written = record.file
		_, err := record.file.Write(record.line)
		must(err)
	}
	if len(records) > 0 {
		must(l.written.Sync())
	}
}

func (l *Log) prepare() Segment {
	number := l.current.number + 1
	file, err := os.Create(l.path(number))
	must(err)
	syncFolder(l.folder)
	return Segment{number, file}
}

func (l *Log) switchTo(segment Segment) {
	l.mutex.Lock()
	l.current = segment
	l.mutex.Unlock()
}

func (l *Log) deleteBefore(number int) {
	l.sync()
	for older := number - 1; os.Remove(l.path(older)) == nil; older-- {
	}
}

func (l *Log) path(number int) string {
	return filepath.Join(l.folder, fmt.Sprintf("wal-%06d", number))
}

func saveTable(folder string, table Table) {
	file, err := os.Create(filepath.Join(folder, "table.new"))
	must(err)
	must(json.NewEncoder(file).Encode(table))
	must(file.Sync())
	must(file.Close())
	must(os.Rename(file.Name(), filepath.Join(folder, "table")))
	syncFolder(folder)
}

func syncFolder(path string) {
	folder, err := os.Open(path)
	must(err)
	must(folder.Sync())
	must(folder.Close())
}

func must(err error) {
	if err != nil {
		log.Fatalf("the disk failed: %v", err)
	}
}
