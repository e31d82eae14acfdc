package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
)

// A journal is a file with a checksum and a JSON record on each line. It is never compacted.
// Any error of the disk ends the process.
type journal[Record any] struct{ file *os.File }

// openJournal replays the records up to a torn one, and cuts off the rest.
func openJournal[Record any](path string, replay func(Record)) journal[Record] {
	directory := filepath.Dir(path)
	exitOn(os.MkdirAll(directory, 0o755))
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o644)
	exitOn(err)
	content, err := io.ReadAll(file)
	exitOn(err)
	intact := 0
	for {
		line, _, complete := bytes.Cut(content[intact:], []byte("\n"))
		sum, payload, _ := bytes.Cut(line, []byte(" "))
		if !complete || string(sum) != checksum(payload) {
			break
		}
		var record Record
		exitOn(json.Unmarshal(payload, &record))
		replay(record)
		intact += len(line) + 1
	}
	exitOn(file.Truncate(int64(intact)))
	exitOn(file.Sync()) // the last process may have died between a write and its sync
	syncDirectory(directory)
	syncDirectory(filepath.Dir(directory))
	return journal[Record]{file}
}

// add returns once the record is on the disk.
func (j journal[Record]) add(record Record) {
	payload, err := json.Marshal(record)
	exitOn(err)
	_, err = fmt.Fprintf(j.file, "%s %s\n", checksum(payload), payload)
	exitOn(err)
	exitOn(j.file.Sync())
}

func checksum(payload []byte) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(payload))
}

func syncDirectory(path string) {
	directory, err := os.Open(path)
	exitOn(err)
	defer directory.Close()
	exitOn(directory.Sync())
}
