package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
)

const logName = "log"

// A logFile has one line for each entry, with a checksum. Any error of the disk ends the process.
type logFile struct {
	file   *os.File
	buffer *bufio.Writer
}

// readLog returns the last entry of each key, up to a torn record.
func readLog(directory string) map[string]entry {
	content, err := os.ReadFile(filepath.Join(directory, logName))
	if !errors.Is(err, os.ErrNotExist) {
		exitOn(err)
	}
	entries := map[string]entry{}
	for _, line := range bytes.Split(content, []byte("\n")) {
		sum, payload, _ := bytes.Cut(line, []byte(" "))
		if string(sum) != checksum(payload) {
			break
		}
		var e entry
		exitOn(json.Unmarshal(payload, &e))
		entries[e.Key] = e
	}
	return entries
}

// rewriteLog replaces the log. That drops a torn record, and syncs a whole one that was not synced.
func rewriteLog(directory string, entries map[string]entry) *logFile {
	path := filepath.Join(directory, logName)
	exitOn(os.MkdirAll(directory, 0o755))
	file, err := os.Create(path + ".tmp")
	exitOn(err)
	l := &logFile{file, bufio.NewWriter(file)}
	for _, e := range entries {
		l.write(e)
	}
	exitOn(l.buffer.Flush())
	exitOn(file.Sync())
	exitOn(os.Rename(path+".tmp", path))
	syncDirectory(directory)
	syncDirectory(filepath.Dir(directory)) // the directory itself may be new
	return l
}

// append returns once the entry is on the disk.
func (l *logFile) append(e entry) {
	l.write(e)
	if !*bufferNotFlushed {
		exitOn(l.buffer.Flush())
	}
	exitOn(l.file.Sync())
}

func (l *logFile) write(e entry) {
	payload, err := json.Marshal(e)
	exitOn(err)
	_, err = fmt.Fprintf(l.buffer, "%s %s\n", checksum(payload), payload)
	exitOn(err)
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
