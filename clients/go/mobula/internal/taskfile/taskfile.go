// Package taskfile reads and writes the file of a failed task. docs/internals/values.md specifies the format, which the
// Python and TypeScript clients share.
package taskfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Variable names the directory in which workers save failed tasks.
const Variable = "MOBULA_SAVE_FAILED_TASKS"

const (
	// The limit applies to each job and directory.
	filesMax = 16        // limits.md: savedTasks
	bytesMax = 256 << 20 // limits.md: savedTaskBytes

	magic   = "MOBULAT"
	version = 1

	// The offsets in a file.
	sizeAt, taskAt, checksumAt, bodyAt = 8, 16, 32, 64
)

// Task is the content of a file. Its ids are in hexadecimal.
type Task struct {
	Language  string `json:"language"`
	Function  string `json:"function"`
	Signature string `json:"signature"`
	ID        string `json:"task"`
	Job       string `json:"job"`
	Node      string `json:"node"`
	Attempt   uint32 `json:"attempt"`
	Error     string `json:"error"`
	// Positions lists the arguments that were refs.
	Positions []uint32 `json:"positions,omitempty"`
	// Values has the argument list, and then a value for each position.
	Values []codec.Encoded `json:"-"`
}

// description is the JSON in a file.
type description struct {
	Task
	Shapes []shape `json:"values"`
}

type shape struct {
	Format  int32 `json:"format"`
	Buffers uint  `json:"buffers"`
}

// Signature returns the signature of a Go function with that fingerprint.
func Signature(fingerprint uint64) string { return fmt.Sprintf("%016x", fingerprint) }

// Write writes a task to its job's first free file in dir, and returns the path. If an earlier attempt has a file, it
// returns that path instead.
func Write(dir string, t *Task) (string, error) {
	start, body, err := encode(t)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	for number := 1; number <= filesMax; number++ {
		path := filepath.Join(dir, fmt.Sprintf("%s-%02d.task", t.Job, number))
		if err := create(path, start, body); !errors.Is(err, os.ErrExist) {
			return path, err
		}
		if hasTask(path, start[taskAt:]) {
			return path, nil
		}
	}
	return "", fmt.Errorf("its job already has %d files in %s", filesMax, dir)
}

// encode returns the bytes before and after the checksum. The body shares the memory of the values.
func encode(t *Task) (start []byte, body [][]byte, err error) {
	d := description{Task: *t}
	var whole codec.Encoded
	for _, v := range t.Values {
		if len(v.Refs) > 0 {
			return nil, nil, errors.New("its arguments contain refs or actor handles")
		}
		d.Shapes = append(d.Shapes, shape{
			Format: int32(mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK), Buffers: uint(len(v.Buffers)),
		})
		whole.Buffers = append(append(whole.Buffers, v.Meta), v.Buffers...)
	}
	if whole.Meta, err = json.Marshal(&d); err != nil {
		return nil, nil, err
	}
	size := bodyAt + codec.StoredSize(whole)
	if size > bytesMax {
		return nil, nil, fmt.Errorf("its file would be larger than %d MiB", bytesMax>>20)
	}
	taskID, err := hex.DecodeString(t.ID)
	if err != nil {
		return nil, nil, err
	}
	start = make([]byte, checksumAt)
	start[copy(start, magic)] = version
	binary.LittleEndian.PutUint64(start[sizeAt:], uint64(size))
	copy(start[taskAt:], taskID)
	body, err = codec.StoredParts(whole)
	return start, body, err
}

func checksum(start []byte, body ...[]byte) []byte {
	h := sha256.New()
	_, _ = h.Write(start) // writing to a hash never fails
	for _, part := range body {
		_, _ = h.Write(part)
	}
	return h.Sum(nil)
}

// create writes a new file. If that fails, it leaves no file.
func create(path string, start []byte, body [][]byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	for _, part := range append([][]byte{start, checksum(start, body...)}, body...) {
		if _, err = f.Write(part); err != nil {
			break
		}
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// hasTask reports whether a file is complete and belongs to a task.
func hasTask(path string, taskID []byte) bool {
	start, err := readUpTo(path, checksumAt)
	if err != nil || len(start) < checksumAt || !bytes.Equal(start[taskAt:], taskID) {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && uint64(info.Size()) == binary.LittleEndian.Uint64(start[sizeAt:])
}

func readUpTo(path string, n int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it is only read
	return io.ReadAll(io.LimitReader(f, n))
}

// Read returns the task in a file.
func Read(path string) (*Task, error) {
	data, err := readUpTo(path, bytesMax+1)
	if err != nil {
		return nil, err
	}
	t, err := decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return t, nil
}

func decode(data []byte) (*Task, error) {
	switch {
	case !bytes.HasPrefix([]byte(magic), data[:min(len(data), len(magic))]):
		return nil, errors.New("the file is not a saved task")
	case len(data) < bodyAt:
		return nil, errors.New("the file is truncated")
	case data[len(magic)] != version:
		return nil, fmt.Errorf("the file has format %d, but this version of Mobula reads only format %d",
			data[len(magic)], version)
	}
	if size := binary.LittleEndian.Uint64(data[sizeAt:]); uint64(len(data)) < size {
		return nil, fmt.Errorf("the file is truncated: it has %d of %d bytes", len(data), size)
	}
	if !bytes.Equal(checksum(data[:checksumAt], data[bodyAt:]), data[checksumAt:bodyAt]) {
		return nil, errors.New("the file is corrupt: its checksum does not match")
	}
	t, err := decodeBody(data[bodyAt:])
	if err != nil {
		return nil, fmt.Errorf("the file is corrupt: %w", err)
	}
	return t, nil
}

var errValues = errors.New("its values do not match its description")

func decodeBody(body []byte) (*Task, error) {
	whole, err := codec.OpenStored(body)
	if err != nil {
		return nil, err
	}
	var d description
	if err := json.Unmarshal(whole.Meta, &d); err != nil {
		return nil, err
	}
	parts := whole.Buffers
	for _, s := range d.Shapes {
		if s.Buffers >= uint(len(parts)) {
			return nil, errValues
		}
		d.Values = append(d.Values, codec.Encoded{Meta: parts[0], Buffers: parts[1 : 1+s.Buffers]})
		parts = parts[1+s.Buffers:]
	}
	if len(parts) > 0 || len(d.Values) <= len(d.Positions) {
		return nil, errValues
	}
	return &d.Task, nil
}
