// A storage engine on one node: a write-ahead log, a memtable, a table on disk, and a read cache.
// races.md in the directory above describes its mistakes.
package main

import (
	"encoding/json"
	"flag"
	"io"
	"log"
	"net/http"
)

var mistake = flag.String("mistake", "correct", "the race to switch on")

var readDuringFlush, cacheFilledLate, checkThenWrite, logSwitchedLate bool

func main() {
	listen := flag.String("listen", ":8000", "the address for clients")
	data := flag.String("data", "data", "the data directory")
	flag.Parse()
	switch *mistake {
	case "engine-read-during-flush":
		readDuringFlush = true
	case "engine-cache-filled-late":
		cacheFilledLate = true
	case "engine-check-then-write":
		checkThenWrite = true
	case "engine-log-switched-late":
		logSwitchedLate = true
	case "correct":
	default:
		log.Fatalf("there is no mistake %q", *mistake)
	}
	store := open(*data)
	go store.flushWhenFull()
	log.Fatal(http.ListenAndServe(*listen, store))
}

// ServeHTTP reads on GET, writes on PUT, and compares and sets on POST.
func (s *Store) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	key := request.URL.Path
	body, err := io.ReadAll(request.Body)
	if err != nil {
		return
	}
	answer := "null"
	switch request.Method {
	case http.MethodGet:
		answer = s.get(key)
	case http.MethodPut:
		s.put(key, string(body))
	case http.MethodPost:
		var pair [2]json.RawMessage
		if json.Unmarshal(body, &pair) != nil {
			http.Error(response, "expected [old, new]", http.StatusBadRequest)
			return
		}
		answer = "false"
		if s.compareAndSet(key, string(pair[0]), string(pair[1])) {
			answer = "true"
		}
	}
	// A read waits too, since it may have seen a write that is not on disk yet.
	s.log.sync()
	io.WriteString(response, answer)
}
