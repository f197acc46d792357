package gateway

import (
	"io"
	"os"
	"regexp"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/files"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

var snapshotNamePattern = regexp.MustCompile(`^[0-9a-f]{32}$`)

// snapshots receives the snapshots of one session, one at a time. It puts them where a local driver does, so the node
// keeps them, copies them to other nodes and deletes them in the same way.
type snapshots struct {
	machine *machine
	link    *link.Link

	// These are set while an archive arrives.
	path     string
	archive  *io.PipeWriter
	unpacked chan error
}

// onOffer answers with the path of a snapshot that the node has, or else starts to receive it.
func (s *snapshots) onOffer(name string) error {
	if s.archive != nil || !snapshotNamePattern.MatchString(name) {
		return &wire.ProtocolError{Reason: "an offer does not name a snapshot, or comes inside an archive"}
	}
	path := s.machine.snapshotPath(name)
	if now := time.Now(); os.Chtimes(path, now, now) == nil { // The new time keeps the node from deleting it.
		s.answer(&mobulav1.Reply{Text: path})
		return nil
	}
	r, w := io.Pipe()
	unpacked := make(chan error, 1)
	s.path, s.archive, s.unpacked = path, w, unpacked
	go func() {
		err := files.Unpack(r, path)
		_ = r.Close() // It never fails.
		unpacked <- err
	}()
	s.answer(&mobulav1.Reply{})
	return nil
}

func (s *snapshots) onPiece(payload []byte) error {
	_, data, err := link.CutID(payload)
	switch {
	case err != nil:
		return err
	case s.archive == nil:
		return &wire.ProtocolError{Reason: "an archive without an offer"}
	case len(data) > 0:
		_, _ = s.archive.Write(data) // If the unpacking has failed, the rest is dropped, and the answer says why.
		return nil
	}
	reply := &mobulav1.Reply{Text: s.path}
	if err := s.finish(); err != nil {
		reply = &mobulav1.Reply{
			Error: link.Closed(mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV, "",
				"the node cannot store the job's files: %v", err).Value(),
		}
	}
	s.answer(reply)
	return nil
}

func (s *snapshots) answer(r *mobulav1.Reply) { s.link.SendNow(link.KindSnapshot, link.Encode(r)) }

func (s *snapshots) finish() error {
	_ = s.archive.Close() // It never fails.
	s.archive = nil
	return <-s.unpacked
}

// close abandons an incomplete archive.
func (s *snapshots) close() {
	if s.archive != nil {
		_ = s.finish() // Nobody waits for the answer.
	}
}
