package link

import (
	"encoding/binary"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/resume"
)

// Version is the version of the protocol between a relay and a gateway.
const Version = "1"

// The headers of a gateway's answer to a connection.
const (
	// HeaderSystem is the node's GOOS and GOARCH, with a slash between them.
	HeaderSystem = "Mobula-System"
	// HeaderBuild is the node's version.
	HeaderBuild = "Mobula-Build"
	// HeaderGrace is how long the gateway waits for a relay to reconnect, in the syntax of time.ParseDuration.
	HeaderGrace = "Mobula-Grace"
	// HeaderInstance changes when the gateway restarts.
	HeaderInstance = "Mobula-Gateway"
)

// The frames that only a relay and a gateway exchange. All other frames are those of the session protocol.
const (
	// KindEnd says that the sender's side of the session has closed. It has no payload.
	KindEnd mobulav1.FrameKind = 256 + iota
	// KindWrite is the next piece of a value that goes to the node. Its id is the segment that the node has granted.
	KindWrite
	// KindRead asks for a piece of a stored value. Its payload is an id and an encoded Block of at most PieceBytes.
	KindRead
	// KindData answers KindRead with a piece that has the same id. The piece is empty if the block cannot be read.
	KindData
	// KindOffer names a snapshot. The answer is KindSnapshot.
	KindOffer
	// KindArchive is the next piece of the offered snapshot. An empty piece ends the archive, and is answered with
	// KindSnapshot.
	KindArchive
	// KindSnapshot is a Reply. Its text is the path of the snapshot on the node, or is empty if the relay must send the
	// archive.
	KindSnapshot
)

const (
	// idBytes is the length of the id with which the payload of a piece begins.
	idBytes = 8
	// PieceBytes is the most data in a piece. Such a piece fills a chunk.
	PieceBytes = resume.ChunkBytes - wire.HeaderSize - idBytes
	// ProgramFile is the only file in the snapshot of a Go driver's executable.
	ProgramFile = "program"
	// EnvRuntime is the variable of Hello.worker_env that has the job's runtime environment, as JSON.
	EnvRuntime = "MOBULA_RUNTIME_ENV"
)

// ID returns the beginning of a piece's payload.
func ID(id uint64) []byte { return binary.LittleEndian.AppendUint64(nil, id) }

// CutID splits the payload of a piece.
func CutID(payload []byte) (id uint64, rest []byte, err error) {
	if len(payload) < idBytes {
		return 0, nil, &wire.ProtocolError{Reason: "a piece has no id"}
	}
	return binary.LittleEndian.Uint64(payload), payload[idBytes:], nil
}

// Raw is a message that is encoded already.
type Raw []byte

// SizeVT implements wire.Message.
func (r Raw) SizeVT() int { return len(r) }

// MarshalToSizedBufferVT implements wire.Message.
func (r Raw) MarshalToSizedBufferVT(b []byte) (int, error) { return copy(b, r), nil }

// Encode returns the encoding of a message.
func Encode(m wire.Message) []byte {
	b := make([]byte, m.SizeVT())
	if _, err := m.MarshalToSizedBufferVT(b); err != nil {
		panic(fmt.Sprintf("invariant: encode a %T: %v", m, err))
	}
	return b
}

func putHeader(b []byte, kind mobulav1.FrameKind, size int) {
	binary.LittleEndian.PutUint32(b, uint32(size))
	binary.LittleEndian.PutUint32(b[4:], uint32(kind))
}

// eachFrame calls handle for the frames of a chunk.
func eachFrame(chunk []byte, handle func(mobulav1.FrameKind, []byte) error) error {
	for len(chunk) > 0 {
		if len(chunk) < wire.HeaderSize ||
			uint64(binary.LittleEndian.Uint32(chunk)) > uint64(len(chunk)-wire.HeaderSize) {
			return &wire.ProtocolError{Reason: "a message ends inside a frame"}
		}
		end := wire.HeaderSize + int(binary.LittleEndian.Uint32(chunk))
		if err := handle(mobulav1.FrameKind(binary.LittleEndian.Uint16(chunk[4:])),
			chunk[wire.HeaderSize:end:end]); err != nil {
			return err
		}
		chunk = chunk[end:]
	}
	return nil
}
