package main

import (
	"fmt"
	"strings"
)

// bank.md in the directory above describes these.
var (
	undecidedIsAborted = mistake("bank-a")
	locksNotRestored   = mistake("bank-b")
	deliveryGivenUp    = mistake("bank-c")
	olderCommitSkipped = mistake("bank-d")
)

var mistakes = map[string]*bool{"correct": new(bool)}

func mistake(name string) *bool {
	mistakes[name] = new(bool)
	return mistakes[name]
}

func switchOn(names string) error {
	for _, name := range strings.Split(names, "+") {
		if mistakes[name] == nil {
			return fmt.Errorf("there is no mistake %q", name)
		}
		*mistakes[name] = true
	}
	return nil
}
