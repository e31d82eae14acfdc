package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A disk has the newest snapshot, and a log of what came after it.
type disk struct {
	dir    string
	wal    *os.File
	synced time.Time
}

func openDisk(dir string) *disk {
	d := &disk{dir: dir}
	must(os.MkdirAll(dir, 0o755))
	must(d.openLog())
	// A process that was killed may have left changes that are not synced yet.
	must(d.wal.Sync())
	must(syncDir(dir))
	must(syncDir(filepath.Dir(dir)))
	return d
}

func (d *disk) openLog() error {
	file, err := os.OpenFile(filepath.Join(d.dir, "wal"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err == nil {
		d.wal.Close()
		d.wal = file
	}
	return err
}

// snapshots returns their paths, the newest last.
func (d *disk) snapshots() (paths []string) {
	for _, file := range checked(os.ReadDir(d.dir)) {
		if filepath.Ext(file.Name()) == ".snap" {
			paths = append(paths, filepath.Join(d.dir, file.Name()))
		}
	}
	return paths
}

func (d *disk) loadSnapshot(initial *pb.Snapshot) *pb.Snapshot {
	paths := d.snapshots()
	if len(paths) == 0 {
		return initial
	}
	newest := paths[len(paths)-1]
	m, err := readRecord(bytes.NewReader(checked(os.ReadFile(newest))))
	if err != nil {
		log.Fatalf("cannot load %s: %v", newest, err)
	}
	return m.Snapshot
}

// records returns those of the log, and cuts off an incomplete last one.
func (d *disk) records() (records []*pb.Message) {
	content := bytes.NewReader(checked(os.ReadFile(d.wal.Name())))
	for {
		offset := content.Size() - int64(content.Len())
		m, err := readRecord(content)
		if err == io.EOF {
			return records
		}
		if err != nil {
			if *tornRecordFatal {
				log.Fatalf("cannot load the log at byte %d: %v", offset, err)
			}
			must(d.wal.Truncate(offset))
			must(d.wal.Sync())
			return records
		}
		records = append(records, m)
	}
}

// loadLog returns what follows a snapshot. After a crash the log may be older than the snapshot.
func (d *disk) loadLog(after *pb.SnapshotMetadata) (hard *pb.HardState, entries []*pb.Entry) {
	hard = &pb.HardState{}
	for _, m := range d.records() {
		hard = &pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		for _, e := range m.Entries {
			kept := len(entries)
			for kept > 0 && entries[kept-1].GetIndex() >= e.GetIndex() {
				kept--
			}
			if kept == len(entries) || !*replacedEntriesReturn {
				entries = append(entries[:kept], e)
			}
		}
	}
	conflicts := func(e *pb.Entry) bool { return e.GetIndex() == after.GetIndex() && e.GetTerm() != after.GetTerm() }
	if slices.ContainsFunc(entries, conflicts) {
		entries = nil
	}
	entries = slices.DeleteFunc(entries, func(e *pb.Entry) bool { return e.GetIndex() <= after.GetIndex() })
	for i, e := range entries {
		if expected := after.GetIndex() + 1 + uint64(i); e.GetIndex() != expected {
			log.Fatalf("cannot load the log: expected entry %d, found %d", expected, e.GetIndex())
		}
	}
	if hard.GetTerm() < after.GetTerm() {
		hard = &pb.HardState{Term: after.Term}
	}
	hard.Commit = new(max(hard.GetCommit(), after.GetIndex()))
	return hard, entries
}

func logRecord(hard *pb.HardState, entries []*pb.Entry) *pb.Message {
	return &pb.Message{Term: hard.Term, Vote: hard.Vote, Commit: hard.Commit, Entries: entries}
}

func (d *disk) append(hard *pb.HardState, entries []*pb.Entry) error {
	if err := writeRecord(d.wal, logRecord(hard, entries)); err != nil || *logSyncedByTimer {
		return err
	}
	return d.wal.Sync()
}

func (d *disk) tick() {
	if *logSyncedByTimer && time.Since(d.synced) > time.Second {
		must(d.wal.Sync())
		d.synced = time.Now()
	}
}

// compact replaces all that is stored by a snapshot and the entries after it.
func (d *disk) compact(snapshot *pb.Snapshot, hard *pb.HardState, entries []*pb.Entry) error {
	if *logCutBeforeSnapshot {
		must(d.replaceLog(hard, entries))
		return d.saveSnapshot(snapshot)
	}
	if err := d.saveSnapshot(snapshot); err != nil {
		return err
	}
	return d.replaceLog(hard, entries)
}

func (d *disk) saveSnapshot(snapshot *pb.Snapshot) error {
	number := snapshot.Metadata.GetIndex()
	if *snapshotsNamedByTime {
		number = uint64(time.Now().UnixMicro())
	}
	name := fmt.Sprintf("%020d.snap", number)
	if err := d.replace(name, &pb.Message{Snapshot: snapshot}, !*snapshotNotSynced); err != nil {
		return err
	}
	paths := d.snapshots()
	for _, old := range paths[:len(paths)-1] {
		os.Remove(old) // if this fails, the next snapshot removes it
	}
	return nil
}

func (d *disk) replaceLog(hard *pb.HardState, entries []*pb.Entry) error {
	if err := d.replace("wal", logRecord(hard, entries), true); err != nil {
		return err
	}
	return d.openLog()
}

// replace writes a file of one record, whole or not at all.
func (d *disk) replace(name string, m *pb.Message, sync bool) error {
	path := filepath.Join(d.dir, name)
	file, err := os.Create(path + ".tmp")
	if err != nil {
		return err
	}
	defer file.Close()
	if err = writeRecord(file, m); err == nil && sync {
		err = file.Sync()
	}
	if err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err == nil {
		err = syncDir(d.dir)
	}
	return err
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}

func mustWrite(err error) {
	if err != nil && *writeErrorIgnored {
		log.Print(err)
		return
	}
	must(err)
}
