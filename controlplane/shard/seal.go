package shard

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// seal returns the checksum of a whole entry, which is stored as its extension. The checksum in a command's data does
// not cover the entry's type, in which one bit makes a command an entry that is passed over, and configurations have
// none.
func seal(l *raft.Log) []byte {
	head := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64([]byte{byte(l.Type)}, l.Index), l.Term)
	return binary.LittleEndian.AppendUint32(nil, crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, l.Data))
}

// sealed returns entries as they are stored.
func sealed(logs []*raft.Log) []*raft.Log {
	out := make([]*raft.Log, len(logs))
	for i, l := range logs {
		out[i] = new(*l)
		out[i].Extensions = seal(l)
	}
	return out
}

// unseal checks an entry that was stored. Older builds wrote no seals.
func unseal(l *raft.Log) error {
	stored := l.Extensions
	l.Extensions = nil
	switch {
	case len(stored) == 0 && l.Type == raft.LogCommand:
		return shardcore.CheckData(l.Data)
	case len(stored) > 0 && !bytes.Equal(stored, seal(l)):
		return errors.New("checksum does not match")
	}
	return nil
}
