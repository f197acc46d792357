package jobs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// lastLinesMax and lastBytesMax limit the end of the log that is quoted in the message of a failure.
	lastLinesMax, lastBytesMax = 10, 4 << 10
	// pollFirst and pollMax are the shortest and the longest pause of a reader that waits for output.
	pollFirst, pollMax = 20 * time.Millisecond, 500 * time.Millisecond
	// attemptBytes divides the offsets of a submission's log among its attempts. With 101 attempts, they are still
	// exact in JavaScript.
	attemptBytes = 1 << 46
)

// logWriter writes the log of one attempt. If the disk is full, the output is dropped, and the entrypoint continues.
type logWriter struct {
	file io.WriteCloser
	last []byte // the last lastBytesMax bytes of the log
	err  error  // the first
}

func newLogWriter(file io.WriteCloser) *logWriter {
	w := &logWriter{file: file}
	w.write(nil) // This creates the file, so a missing log is one that was deleted.
	return w
}

func (w *logWriter) write(text []byte) {
	_, err := w.file.Write(text)
	w.err = cmp.Or(w.err, err)
	w.last = append(w.last, text[max(0, len(text)-lastBytesMax):]...)
	w.last = w.last[max(0, len(w.last)-lastBytesMax):]
}

// lastLines returns the end of the log.
func (w *logWriter) lastLines() string {
	lines := slices.Collect(bytes.Lines(w.last))
	return strings.ToValidUTF8(string(bytes.Join(lines[max(0, len(lines)-lastLinesMax):], nil)), "")
}

func (w *logWriter) close() error { return errors.Join(w.err, w.file.Close()) }

// errLogMoves says that the log of a running attempt is on a lost node.
var errLogMoves = status.Error(codes.Unavailable,
	"the node that had the log was lost, and no other node has copied the log yet: try again")

// readLog returns the part of a submission's log that begins at an offset, and whether more is there already. The
// record must have been read before the call, because the log of a finished attempt is complete.
func (s *service) readLog(
	ctx context.Context, record submission.Record, offset int64,
) (_ submission.LogPage, more bool, err error) {
	attempt := int(offset/attemptBytes) + 1
	if attempt > record.Attempt() {
		return submission.LogPage{Next: offset, Done: record.Status.Final()}, false, nil
	}
	retried := attempt < record.Attempt()
	page, more, err := s.readAttempt(ctx, record.LogOf(attempt), offset%attemptBytes, retried || record.Status.Final())
	// The log is about to be created, or the record is about to become final.
	if errors.Is(err, errLogMoves) && !record.Movable() {
		return submission.LogPage{Next: offset}, false, nil
	}
	if page.Next += offset - offset%attemptBytes; !retried || !page.Done {
		return page, more, err
	}
	if page.Text != "" && !strings.HasSuffix(page.Text, "\n") {
		page.Text += "\n"
	}
	page.Text += fmt.Sprintf("[Attempt %d has failed, and is retried. %s]\n", attempt,
		record.Earlier[attempt-1].Message)
	return submission.LogPage{Text: page.Text, Next: int64(attempt) * attemptBytes}, true, nil
}

// readAttempt is readLog for the log of one attempt.
func (s *service) readAttempt(
	ctx context.Context, log submission.Log, offset int64, finished bool,
) (_ submission.LogPage, more bool, err error) {
	if log == (submission.Log{}) {
		return submission.LogPage{Next: offset, Done: finished}, false, nil
	}
	answer, err := s.node.ReadLog(ctx,
		&mobulav1.ReadLogRequest{Name: log.Name, NodeId: fromHex(log.Node), Offset: max(0, offset-log.Base)})
	switch code := status.Code(err); {
	case code == codes.NotFound && finished:
		return submission.LogPage{
			Text: fmt.Sprintf("[The log is gone: node %s has left the cluster, or has deleted it.]\n", log.Node),
			Next: offset,
			Done: true,
		}, false, nil
	case code == codes.NotFound:
		return submission.LogPage{}, false, errLogMoves
	case err != nil:
		return submission.LogPage{}, false, fmt.Errorf("read the log: %w", err)
	}
	page := submission.LogPage{Next: log.Base + answer.GetNextOffset(), Done: finished && answer.GetEnd()}
	data := answer.GetData()
	// A long line comes in parts, which may end inside a character.
	if n := supervisor.WholeCharacters(data); !page.Done {
		data, page.Next = data[:n], page.Next-int64(len(data)-n)
	}
	if lost := answer.GetLostBytes() + max(0, log.Base-offset); lost > 0 {
		page.Text = fmt.Sprintf(
			"[%d bytes of the log were dropped, because a node keeps only the end of a long log.]\n", lost,
		)
	}
	page.Text += supervisor.ToText(data)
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
		// The owner is about to be declared dead, or to come back.
		if status.Code(err) == codes.Unavailable && !f.record.Status.Final() {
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

// refresh reads the record again, unless this node knows that the log is unfinished and in the same place.
func (f *logFollower) refresh(ctx context.Context) error {
	if f.record.Status.Final() || !f.record.Movable() && f.service.runOf(f.record) != nil {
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
