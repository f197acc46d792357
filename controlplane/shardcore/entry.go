package shardcore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// The data of a log entry is a format byte, the CRC-32C of the rest (little-endian) and a LogEntry. The log store
// checks nothing that it reads back.
const (
	dataFormat = 1
	dataHead   = 5
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// EncodeEntry returns an entry as the log holds it.
func EncodeEntry(e *mobulav1.LogEntry) ([]byte, error) {
	data := make([]byte, dataHead+e.SizeVT())
	data[0] = dataFormat
	if _, err := e.MarshalToSizedBufferVT(data[dataHead:]); err != nil {
		return nil, fmt.Errorf("encode entry: %w", err)
	}
	binary.LittleEndian.PutUint32(data[1:], crc32.Checksum(data[dataHead:], castagnoli))
	return data, nil
}

// CheckData reports whether the data of a log entry is what was written.
func CheckData(data []byte) error {
	switch {
	case len(data) < dataHead || data[0] != dataFormat:
		return errors.New("unknown format")
	case binary.LittleEndian.Uint32(data[1:]) != crc32.Checksum(data[dataHead:], castagnoli):
		return errors.New("checksum does not match")
	}
	return nil
}

// DecodeEntry reads the data of a log entry.
func DecodeEntry(data []byte) (*mobulav1.LogEntry, error) {
	if err := CheckData(data); err != nil {
		return nil, err
	}
	e := new(mobulav1.LogEntry)
	if err := e.UnmarshalVT(data[dataHead:]); err != nil {
		return nil, fmt.Errorf("decode entry: %w", err)
	}
	return e, nil
}
