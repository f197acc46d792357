package checkpointfiles

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// file identifies the file of one state.
type file struct {
	actor   id.Actor
	version *mobulav1.CheckpointVersion
}

func (f file) name() string { return actorfiles.CheckpointName(f.actor[:], f.version) }

func (f file) path() string { return actorfiles.CheckpointPath(f.actor[:], f.version) }

// parseName reverses name.
func parseName(name string) (f file, ok bool) {
	var actor []byte
	f.version = new(mobulav1.CheckpointVersion)
	if _, err := fmt.Sscanf(name, "%32x-%d-%d.v1", &actor, &f.version.Incarnation, &f.version.Sequence); err != nil {
		return f, false
	}
	copy(f.actor[:], actor)
	return f, f.name() == name
}

// key returns the key under which other nodes read the file. They check the digest of what they get.
func (f file) key() transfer.Key {
	key := transfer.Key{Kind: transfer.KindCheckpoint}
	binary.LittleEndian.PutUint32(key.ID[copy(key.ID[:], f.actor[:]):], crc32.ChecksumIEEE([]byte(f.name())))
	return key
}

// wanted describes the file to a fetcher.
func (f file) wanted(size uint64, digest []byte) wantedFile {
	return wantedFile{path: f.path(), key: f.key(), size: int64(min(size, kernel.CheckpointBytesMax)), digest: digest}
}

// request asks another node to copy the file from the node at an address.
func (f file) request(size uint64, digest []byte, address string) *mobulav1.PeerRequest {
	return &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_CopyCheckpoint{CopyCheckpoint: &mobulav1.CopyCheckpoint{
		ActorId: f.actor[:], Version: f.version, Size: size, Digest: digest, Address: address,
	}}}
}
