package main

import (
	"fmt"
	"strings"
)

// roles.md in the directory above describes these.
var (
	uncleanPromotion   = mistake("roles-a")
	droppedUnconfirmed = mistake("roles-b")
	restartUnnoticed   = mistake("roles-c")
	forwardRepeated    = mistake("roles-d")
	viewNotSynced      = mistake("roles-e")
	compactedInPlace   = mistake("roles-f")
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
