package main

import (
	"bufio"
	"net"
	"syscall"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	queueLength    = 1024
	tcpUserTimeout = 18 // of Linux: how long data may stay unacknowledged
	peerTimeout    = 2 * time.Second
)

// A transport has one connection to each peer. It may lose messages, but repeats none.
type transport struct {
	received chan *pb.Message
	queues   map[uint64]chan *pb.Message
}

func newTransport(id uint64, peers []string) *transport {
	t := &transport{make(chan *pb.Message, queueLength), map[uint64]chan *pb.Message{}}
	for i, address := range peers {
		if peer := uint64(i + 1); peer != id {
			t.queues[peer] = make(chan *pb.Message, queueLength)
			go deliver(address, t.queues[peer])
		}
	}
	listener := checked(net.Listen("tcp", peers[id-1]))
	go func() {
		for {
			go t.receive(checked(listener.Accept()))
		}
	}()
	return t
}

func (t *transport) receive(connection net.Conn) {
	defer connection.Close()
	reader := bufio.NewReader(connection)
	for {
		m, err := readRecord(reader)
		if err != nil {
			return
		}
		t.received <- m
	}
}

func (t *transport) send(messages []*pb.Message) {
	for _, m := range messages {
		select {
		case t.queues[m.GetTo()] <- m:
		default:
		}
	}
}

func deliver(address string, queue chan *pb.Message) {
	dialer := net.Dialer{Timeout: peerTimeout / 2, Control: limitRetransmissions}
	for {
		if connection, err := dialer.Dial("tcp", address); err == nil {
			stream(connection, queue)
		}
		for len(queue) > 0 {
			<-queue
		}
		time.Sleep(tick)
	}
}

func stream(connection net.Conn, queue chan *pb.Message) {
	defer connection.Close()
	writer := bufio.NewWriter(connection)
	for m := range queue {
		if writeRecord(writer, m) != nil || len(queue) == 0 && writer.Flush() != nil {
			return
		}
	}
}

func limitRetransmissions(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) {
		syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(peerTimeout.Milliseconds()))
	})
}
