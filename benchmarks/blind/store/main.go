// A replicated key-value store on etcd's Raft library, with mistakes that can be switched on.
//
// GET /KEY reads, PUT /KEY writes, and POST /KEY with [old, new] compares and sets. Every node
// serves. The status 503 means that a request was not executed, 504 that nobody knows.
package main

import (
	"encoding/json"
	"flag"
	"io"
	"log"
	"net/http"
	"strings"
	"time"
)

func main() {
	id := flag.Uint64("id", 1, "the position of this node in -peers, from 1")
	peers := flag.String("peers", "127.0.0.1:8001", "the Raft addresses of all nodes")
	listen := flag.String("listen", "127.0.0.1:8000", "the address for clients")
	data := flag.String("data", "data", "the data directory")
	flag.Func("mistake", "the mistake to make", switchOn)
	flag.Parse()
	log.SetFlags(log.Ltime | log.Lmicroseconds)

	n := newNode(*id, strings.Split(*peers, ","), *data)
	go n.run()
	log.Fatal(http.ListenAndServe(*listen, n))
}

func (n *node) ServeHTTP(w http.ResponseWriter, h *http.Request) {
	body, err := io.ReadAll(h.Body)
	c := command{Method: h.Method, Key: h.URL.Path, Value: string(body)}
	if err == nil && h.Method == http.MethodPost {
		var pair [2]json.RawMessage
		err = json.Unmarshal(body, &pair)
		c.Old, c.Value = string(pair[0]), string(pair[1])
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r := &request{command: c, client: h.Context(), arrived: time.Now(), done: make(chan reply, 1)}
	n.requests <- r
	answer := <-r.done
	w.WriteHeader(answer.status)
	io.WriteString(w, answer.body)
}

// must ends a node that cannot go on safely.
func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func checked[T any](value T, err error) T {
	must(err)
	return value
}
