package main

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Files and connections hold records: a length, a checksum, and a message of Raft.
const (
	headerBytes = 8
	maxBytes    = 1 << 28
)

var errRecord = errors.New("invalid record")

func writeRecord(w io.Writer, m *pb.Message) error {
	body := checked(proto.Marshal(m))
	header := binary.BigEndian.AppendUint32(nil, uint32(len(body)))
	header = binary.BigEndian.AppendUint32(header, crc32.ChecksumIEEE(body))
	if _, err := w.Write(header); err != nil {
		return err
	}
	_, err := w.Write(body)
	return err
}

func readRecord(r io.Reader) (m *pb.Message, err error) {
	header := make([]byte, headerBytes)
	if _, err = io.ReadFull(r, header); err != nil {
		return m, err
	}
	size := binary.BigEndian.Uint32(header)
	if size == 0 || size > maxBytes {
		return m, errRecord
	}
	body := make([]byte, size)
	_, err = io.ReadFull(r, body)
	if err != nil || crc32.ChecksumIEEE(body) != binary.BigEndian.Uint32(header[4:]) {
		return m, errRecord
	}
	m = &pb.Message{}
	return m, proto.Unmarshal(body, m)
}
