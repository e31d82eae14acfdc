package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"path/filepath"
	"time"
)

// encodeRecord returns a line with a checksum and the record as JSON.
func encodeRecord(record any) []byte {
	payload, err := json.Marshal(record)
	if err != nil {
		panic(err)
	}
	return fmt.Appendf(nil, "%s %s\n", checksum(payload), payload)
}

func checksum(payload []byte) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(payload))
}

// readRecords returns the records of a file up to a torn one, and none if there is no file.
func readRecords[Record any](path string) []Record {
	content, err := os.ReadFile(path)
	for err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		log.Print("waiting for the disk: ", err)
		time.Sleep(heartbeatInterval)
		content, err = os.ReadFile(path)
	}
	var records []Record
	for _, line := range bytes.Split(content, []byte("\n")) {
		var record Record
		sum, payload, _ := bytes.Cut(line, []byte(" "))
		if string(sum) != checksum(payload) || json.Unmarshal(payload, &record) != nil {
			break
		}
		records = append(records, record)
	}
	if len(records) == 0 { // replaceFile wrote the first record, so no crash can have torn it
		log.Fatalf("%s is damaged", path)
	}
	return records
}

// writeFile writes and syncs. The mode is os.O_APPEND or os.O_TRUNC.
func writeFile(path string, content []byte, mode int) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|mode, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.Write(content); err != nil {
		return err
	}
	if *viewNotSynced && filepath.Base(path) == "view.tmp" {
		return nil
	}
	return file.Sync()
}

// replaceFile leaves either the old or the new content after a crash.
func replaceFile(path string, content []byte) error {
	directory := filepath.Dir(path)
	if err := os.MkdirAll(directory, 0o755); err != nil {
		return err
	}
	if err := writeFile(path+".tmp", content, os.O_TRUNC); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	// The directory itself may be new.
	return errors.Join(syncDirectory(directory), syncDirectory(filepath.Dir(directory)))
}

func syncDirectory(path string) error {
	directory, err := os.Open(path)
	if err != nil {
		return err
	}
	defer directory.Close()
	return directory.Sync()
}
