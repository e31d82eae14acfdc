package main

import (
	"errors"
	"strings"
)

// README.md and unseen.md in the directory above describe these.
var (
	logSyncedByTimer         = mistake("log-synced-by-timer")
	ackBeforeWrite           = mistake("ack-before-write")
	tornRecordFatal          = mistake("torn-record-fatal")
	writeErrorIgnored        = mistake("write-error-ignored")
	replacedEntriesReturn    = mistake("replaced-entries-return")
	snapshotNotSynced        = mistake("snapshot-not-synced")
	logCutBeforeSnapshot     = mistake("log-cut-before-snapshot")
	receivedSnapshotNotSaved = mistake("received-snapshot-not-saved")
	snapshotMerged           = mistake("snapshot-merged")
	leaderReadsLocally       = mistake("leader-reads-locally")
	newLeaderReadsEarly      = mistake("new-leader-reads-early")
	readBeforeApply          = mistake("read-before-apply")
	retryAppliedTwice        = mistake("retry-applied-twice")
	refusedAtLeaderChange    = mistake("refused-at-leader-change")
	replyByIndex             = mistake("reply-by-index")
	leaseOnWallClock         = mistake("lease-on-wall-clock")
	newestTimestampWins      = mistake("newest-timestamp-wins")
	snapshotsNamedByTime     = mistake("snapshots-named-by-time")
)

var mistakes = map[string]*bool{"correct": new(bool)}

func mistake(name string) *bool {
	mistakes[name] = new(bool)
	return mistakes[name]
}

// switchOn takes one name, or several joined by "+".
func switchOn(names string) error {
	for _, name := range strings.Split(names, "+") {
		if mistakes[name] == nil {
			return errors.New("no such mistake")
		}
		*mistakes[name] = true
	}
	return nil
}
