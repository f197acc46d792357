package jobs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// lastLinesMax and lastBytesMax limit the end of the log that is quoted in the message of a failure.
	lastLinesMax, lastBytesMax = 10, 4 << 10
	// pollFirst and pollMax are the shortest and the longest pause of a reader that waits for output.
	pollFirst, pollMax = 20 * time.Millisecond, 500 * time.Millisecond
	// recordSeparator begins the lines that package logdir writes for its readers.
	recordSeparator = "\x1e"
)

// logName returns the name of a submission's log in its owner's log directory.
func logName(r submission.Record) string { return "submission-" + r.UID + ".log" }

// wholeCharacters returns the length of b without the incomplete character that it may end with.
func wholeCharacters(b []byte) int {
	for i := len(b) - 1; i >= max(0, len(b)-utf8.UTFMax); i-- {
		if utf8.RuneStart(b[i]) {
			if utf8.FullRune(b[i:]) {
				break
			}
			return i
		}
	}
	return len(b)
}

func toText(b []byte) string { return strings.ToValidUTF8(string(b), string(utf8.RuneError)) }

// logWriter writes the output of an entrypoint as valid UTF-8. If the disk is full, the output is dropped, and the entrypoint continues.
type logWriter struct {
	file       io.WriteCloser
	incomplete []byte // the start of a character whose end has not arrived
	last       []byte // the last lastBytesMax bytes of the log
	err        error  // the first
}

func newLogWriter(file io.WriteCloser) *logWriter {
	w := &logWriter{file: file}
	w.writeText("") // This creates the file, so a missing log is one that was deleted.
	return w
}

func (w *logWriter) write(output []byte) {
	output = slices.Concat(w.incomplete, output)
	n := wholeCharacters(output)
	w.incomplete = slices.Clone(output[n:])
	w.writeText(toText(output[:n]))
}

// writeText indents the lines that a reader would take for marks of package logdir.
func (w *logWriter) writeText(text string) {
	text = strings.ReplaceAll(text, "\n"+recordSeparator, "\n "+recordSeparator)
	if strings.HasPrefix(text, recordSeparator) && (len(w.last) == 0 || w.last[len(w.last)-1] == '\n') {
		text = " " + text
	}
	_, err := w.file.Write([]byte(text))
	w.err = cmp.Or(w.err, err)
	w.last = append(w.last, text[max(0, len(text)-lastBytesMax):]...)
	w.last = w.last[max(0, len(w.last)-lastBytesMax):]
}

// lastLines returns the end of the log.
func (w *logWriter) lastLines() string {
	lines := slices.Collect(bytes.Lines(w.last))
	return strings.ToValidUTF8(string(bytes.Join(lines[max(0, len(lines)-lastLinesMax):], nil)), "")
}

func (w *logWriter) close() error {
	w.writeText(toText(w.incomplete))
	return errors.Join(w.err, w.file.Close())
}

// readLog returns the part of a log that begins at an offset, and whether more is there already. The record must have been read before the
// call, because the log of a final record is complete.
func (s *service) readLog(ctx context.Context, record submission.Record, offset int64) (_ submission.LogPage, more bool, err error) {
	node, _ := hex.DecodeString(record.Owner.Node) // A corrupt id is not found.
	final := record.Status.Final()
	answer, err := s.node.ReadLog(ctx, &mobulav1.ReadLogRequest{Name: logName(record), NodeId: node, Offset: offset})
	switch code := status.Code(err); {
	case code == codes.NotFound && final:
		return submission.LogPage{Text: fmt.Sprintf("[The log is gone: node %s has left the cluster, or has deleted it.]\n", record.Owner.Node), Next: offset, Done: true}, false, nil
	case code == codes.NotFound: // The log is about to be created, or the record is about to become final.
		return submission.LogPage{Next: offset}, false, nil
	case err != nil:
		return submission.LogPage{}, false, fmt.Errorf("read the log: %w", err)
	}
	page := submission.LogPage{Next: answer.GetNextOffset(), Done: final && answer.GetEnd()}
	data := answer.GetData()
	if n := wholeCharacters(data); !page.Done { // A long line comes in parts, which may end inside a character.
		data, page.Next = data[:n], page.Next-int64(len(data)-n)
	}
	if answer.GetLostBytes() > 0 {
		page.Text = fmt.Sprintf("[%d bytes of the log were dropped, because a node keeps only the end of a long log.]\n", answer.GetLostBytes())
	}
	page.Text += toText(data)
	return page, !answer.GetEnd(), nil
}

// logFollower reads a log while it grows.
type logFollower struct {
	service *service
	record  submission.Record
	offset  int64
}

// next returns the next page that has text or is the last. It returns an empty page if nothing happens within wait.
func (f *logFollower) next(ctx context.Context, wait time.Duration) (submission.LogPage, error) {
	expired := time.After(wait)
	for pause := backoff.New(pollFirst, pollMax); ; {
		page, _, err := f.service.readLog(ctx, f.record, f.offset)
		if status.Code(err) == codes.Unavailable && !f.record.Status.Final() { // The owner is about to be declared dead, or to come back.
			page, err = submission.LogPage{Next: f.offset}, nil
		}
		if f.offset = page.Next; err != nil || page.Text != "" || page.Done {
			return page, err
		}
		var finished <-chan struct{}
		if r := f.service.runOf(f.record); r != nil {
			finished = r.done
		}
		select {
		case <-ctx.Done():
			return page, ctx.Err()
		case <-expired:
			return page, nil
		case <-finished:
		case <-time.After(pause.Next()):
		}
		if err := f.refresh(ctx); err != nil {
			return page, err
		}
	}
}

// refresh reads the record again, unless this node knows that it is not final.
func (f *logFollower) refresh(ctx context.Context) error {
	if f.record.Status.Final() || f.service.runOf(f.record) != nil {
		return nil
	}
	stored, err := f.service.get(ctx, f.record.ID())
	switch {
	case errors.Is(err, errNotFound) || err == nil && stored.UID != f.record.UID:
		f.record.Status = submission.Stopped // Only a final record can be deleted.
	case err != nil:
		return err
	default:
		f.record = stored.Record
	}
	return nil
}
