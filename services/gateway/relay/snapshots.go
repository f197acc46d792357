package relay

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/files"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

var snapshotNamePattern = regexp.MustCompile(`^[0-9a-f]{32}$`)

// snapshots uploads the snapshots that a driver has taken in the relay's directory, and replaces their URIs by those on
// the node.
type snapshots struct {
	link *link.Link
	dir  string
	// uri matches the beginning of a JSON string that names a snapshot. It does not match the directory's parent, which
	// clients may escape or resolve in their own ways.
	uri *regexp.Regexp
	// The paths on the node of the snapshots that the node keeps for the job, by name; only translate uses it.
	ofJob   map[string]string
	turn    sync.Mutex // is held during an upload
	answers chan *mobulav1.Reply
}

func newSnapshots(l *link.Link, dir string) *snapshots {
	uri := regexp.MustCompile(`"file://[^"]*/` + regexp.QuoteMeta(filepath.Base(dir)) + `/runtime/[0-9a-f]{32}`)
	return &snapshots{
		link: l, dir: dir, uri: uri, ofJob: make(map[string]string), answers: make(chan *mobulav1.Reply, 1),
	}
}

// translate returns a runtime environment that names the node's copies of its snapshots. Calls must not overlap.
func (s *snapshots) translate(ctx context.Context, env string, ofJob bool) (_ string, err error) {
	env = s.uri.ReplaceAllStringFunc(env, func(uri string) string {
		name := filepath.Base(uri)
		path, known := s.ofJob[name]
		if !known && err == nil {
			path, err = s.uploadDir(ctx, name)
		}
		if ofJob {
			s.ofJob[name] = path
		}
		quoted, _ := json.Marshal("file://" + path) // A string can always be encoded.
		return string(quoted[:len(quoted)-1])
	})
	return env, err
}

// translateTemplate is translate for the payload of a Template.
func (s *snapshots) translateTemplate(ctx context.Context, payload []byte) (_ []byte, err error) {
	var t mobulav1.Template
	if !bytes.Contains(payload, []byte(filepath.Base(s.dir))) {
		return payload, nil
	}
	if err := t.UnmarshalVT(payload); err != nil || t.GetOptions() == nil {
		return payload, err
	}
	t.Options.RuntimeEnv, err = s.translate(ctx, t.GetOptions().GetRuntimeEnv(), false)
	return link.Encode(&t), err
}

// uploadDir returns the path on the node of a snapshot in the relay's directory.
func (s *snapshots) uploadDir(ctx context.Context, name string) (string, error) {
	if !snapshotNamePattern.MatchString(name) {
		return "", link.Closed(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"%q is not the name of a snapshot", name)
	}
	return s.upload(ctx, name, func(w io.Writer) error {
		return files.PackDir(w, filepath.Join(s.dir, "runtime", name))
	})
}

// uploadProgram uploads an executable as a snapshot that is named after its hash, and returns the hash.
func (s *snapshots) uploadProgram(ctx context.Context, program *os.File) ([]byte, error) {
	info, err := program.Stat()
	if err != nil {
		return nil, err
	}
	digest := sha256.New()
	if _, err := io.Copy(digest, io.NewSectionReader(program, 0, info.Size())); err != nil {
		return nil, err
	}
	hash := digest.Sum(nil)
	_, err = s.upload(ctx, hex.EncodeToString(hash[:16]), func(w io.Writer) error {
		return files.PackProgram(w, link.ProgramFile, io.NewSectionReader(program, 0, info.Size()))
	})
	return hash, err
}

// upload offers a snapshot, sends its archive if the node lacks it, and returns its path on the node. Once ctx is done,
// it must stay done for all later calls, because an answer may still be on its way.
func (s *snapshots) upload(ctx context.Context, name string, pack func(io.Writer) error) (string, error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	if path, err := s.ask(ctx, link.KindOffer, []byte(name)); err != nil || path != "" {
		return path, err
	}
	w := bufio.NewWriterSize(writerFunc(func(p []byte) (int, error) {
		return len(p), s.sendPieces(ctx, p)
	}), link.PieceBytes)
	packErr := pack(w)
	if packErr == nil {
		packErr = w.Flush()
	}
	path, err := s.ask(ctx, link.KindArchive, link.ID(0)) // The gateway refuses an incomplete archive.
	if packErr != nil && ctx.Err() == nil {
		return "", link.Closed(mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV, "", "read the job's files: %v", packErr)
	}
	return path, errors.Join(err, packErr)
}

func (s *snapshots) sendPieces(ctx context.Context, data []byte) error {
	for piece := range slices.Chunk(data, link.PieceBytes) {
		if err := s.link.AwaitWindow(ctx); err != nil {
			return err
		}
		if err := s.link.SendPiece(link.KindArchive, 0, bytes.NewReader(piece), len(piece)); err != nil {
			return err
		}
	}
	return nil
}

// ask sends a frame, and returns the path in the answer.
func (s *snapshots) ask(ctx context.Context, kind mobulav1.FrameKind, payload []byte) (string, error) {
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	s.link.SendNow(kind, payload)
	select {
	case answer := <-s.answers:
		if e := answer.GetError(); e != nil {
			return "", link.Closed(e.GetKind(), e.GetHint(), "%s", e.GetMessage())
		}
		return answer.GetText(), nil
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

func (s *snapshots) onAnswer(payload []byte) error {
	answer := new(mobulav1.Reply)
	if err := answer.UnmarshalVT(payload); err != nil {
		return err
	}
	select {
	case s.answers <- answer:
		return nil
	default:
		return &wire.ProtocolError{Reason: "an answer without an offer"}
	}
}

// writerFunc is a function that implements io.Writer.
type writerFunc func([]byte) (int, error)

// Write calls the function.
func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
