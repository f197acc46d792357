// Package record captures what a node knows about one job, and stores it.
//
// A record holds the answers to the RPCs that the job's pages make. So the pages show a record in the same way as a
// live job.
//
// On disk, a record is JSON Lines: a header, and then one line for each call. docs/reference/dashboard-api.md has the
// fields. A file that was cut short keeps the calls before the cut. The version changes only when a reader of the
// previous version would misread a record; new fields and new calls do not change it.
package record

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
)

const (
	// Version is the version of the records that this package writes, and the latest that it reads.
	Version = 1
	// format identifies a file as a record.
	format = "mobula-job-record"
	// BytesMax limits the calls of a record. A call that does not fit is left out, and a note says so.
	BytesMax = 16 << 20 // limits.md: recordBytes
	// headerBytesMax limits the first line.
	headerBytesMax = 256 << 10
)

// Header describes a record.
type Header struct {
	// Version is the version of the format.
	Version int `json:"version"`
	// Job is the job's id in hexadecimal.
	Job string `json:"job"`
	// Mobula is the version of the program that captured the record.
	Mobula string `json:"mobula"`
	// UpdatedUnixMs is when the record was captured.
	UpdatedUnixMs int64 `json:"updatedUnixMs"`
	// Complete says that the job had finished by then.
	Complete bool `json:"complete"`
	// Info is the job's JobInfo in protobuf JSON.
	Info json.RawMessage `json:"info,omitempty"`
	// Notes are sentences about what the record lacks.
	Notes []string `json:"notes"`
}

// Record is what a node has answered about one job. Its JSON form is what the pages read.
type Record struct {
	Header
	// Calls are in the order of their importance.
	Calls []Call `json:"calls"`
}

// Call is one RPC with its response or its error. The messages are in protobuf JSON.
type Call struct {
	Method   string          `json:"method"`
	Request  json.RawMessage `json:"request"`
	Response json.RawMessage `json:"response,omitempty"`
	Error    *gateway.Error  `json:"error,omitempty"`
}

// firstLine is the header as it is stored.
type firstLine struct {
	Format string `json:"format"`
	Header
	// CallCount is the number of lines that follow. It shows whether the file was cut short.
	CallCount int `json:"callCount"`
}

// Write writes a record in the stored format.
func (r *Record) Write(w io.Writer) error {
	buffer := bufio.NewWriter(w)
	lines := newEncoder(buffer)
	if err := lines.Encode(firstLine{Format: format, Header: r.Header, CallCount: len(r.Calls)}); err != nil {
		return err
	}
	for _, c := range r.Calls {
		if err := lines.Encode(c); err != nil {
			return err
		}
	}
	return buffer.Flush()
}

// newEncoder returns an encoder of lines. It leaves HTML as it is, so that a line is no longer than Call.size says.
func newEncoder(w io.Writer) *json.Encoder {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e
}

// size returns an upper bound of the length of a call's line.
func (c *Call) size() int {
	const syntax, escapedMax = 128, len(`\u0000`)
	n := syntax + len(c.Method) + len(c.Request) + len(c.Response)
	if c.Error != nil {
		n += escapedMax * len(c.Error.Message)
	}
	return n
}

// Read reads a stored record. It fails if the header is unusable. If later lines are missing or damaged, it returns the
// other calls and adds a note.
func Read(r io.Reader) (*Record, error) {
	lines := bufio.NewReader(io.LimitReader(r, headerBytesMax+BytesMax))
	first, err := readFirstLine(lines)
	if err != nil {
		return nil, err
	}
	record := &Record{Header: first.Header, Calls: []Call{}}
	for {
		line, err := lines.ReadBytes('\n')
		var c Call
		if json.Unmarshal(line, &c) == nil && c.valid() {
			record.Calls = append(record.Calls, c)
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
	}
	if len(record.Calls) < first.CallCount {
		record.Notes = append(record.Notes, fmt.Sprintf(
			"This record is truncated or damaged: only %d of its %d parts could be read. Some views are missing.",
			len(record.Calls), first.CallCount))
	}
	return record, nil
}

// ReadHeader reads only the header of a stored record.
func ReadHeader(r io.Reader) (Header, error) {
	first, err := readFirstLine(bufio.NewReader(io.LimitReader(r, headerBytesMax)))
	return first.Header, err
}

func readFirstLine(lines *bufio.Reader) (firstLine, error) {
	var line []byte
	for len(line) == 0 {
		var err error
		line, err = lines.ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return firstLine{}, err
		}
		line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\uFEFF"))) // Some editors add a byte order mark.
		if len(line) == 0 && err != nil {
			return firstLine{}, errors.New("the file is empty")
		}
	}
	return parseFirstLine(line)
}

func parseFirstLine(line []byte) (firstLine, error) {
	var kind struct {
		Format  string `json:"format"`
		Version int    `json:"version"`
	}
	switch err := json.Unmarshal(line, &kind); {
	case bytes.HasPrefix(line, []byte("\xff\xfe")) || bytes.HasPrefix(line, []byte("\xfe\xff")):
		return firstLine{}, errors.New("the file is in UTF-16, but a record is in UTF-8")
	case err != nil:
		return firstLine{}, errors.New(
			"the file is truncated, damaged or not a job record: its first line is not a complete header",
		)
	case kind.Format != format || kind.Version < 1:
		return firstLine{}, errors.New("the file is not a job record")
	case kind.Version > Version:
		return firstLine{}, fmt.Errorf(
			"the record has version %d, but this program reads versions up to %d: use a newer Mobula",
			kind.Version, Version,
		)
	}
	var first firstLine
	if err := json.Unmarshal(line, &first); err != nil {
		return firstLine{}, fmt.Errorf("the record's header is damaged: %w", err)
	}
	if _, err := id.Parse[id.Job](first.Job); err != nil {
		return firstLine{}, fmt.Errorf("the record's header is damaged: %.40q is not a job's id", first.Job)
	}
	if !isObject(first.Info) {
		first.Info = nil
	}
	if first.Notes == nil {
		first.Notes = []string{}
	}
	return first, nil
}

// valid reports whether a call has the shape that the pages rely on.
func (c *Call) valid() bool {
	return c.Method != "" && isObject(c.Request) &&
		(isObject(c.Response) && c.Error == nil || c.Response == nil && c.Error != nil)
}

func isObject(value json.RawMessage) bool { return bytes.HasPrefix(value, []byte("{")) }
