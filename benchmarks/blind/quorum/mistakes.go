package main

import (
	"fmt"
	"strings"
)

// quorum.md in the directory above describes these.
var (
	majorityOfLiving = mistake("quorum-a")
	bufferNotFlushed = mistake("quorum-b")
	retryRenumbered  = mistake("quorum-c")
	versionFromClock = mistake("quorum-d")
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
