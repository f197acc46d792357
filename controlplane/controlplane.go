// Package controlplane stores the cluster's metadata: nodes, jobs, actors, names, functions, keys, and the lineage from which lost tasks
// are run again. This data survives when everything else restarts.
//
// The package wires the layers together. Package state is the pure state machine. Package shard makes it durable and replicates it with
// Raft. Package members tracks the nodes' heartbeats and, with package placement, selects nodes for work. Package service provides the gRPC
// API.
//
// Open starts a standalone control plane with one server and one shard, which is what a program embeds. Package replica supports several
// servers and shards.
package controlplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/members"
	"github.com/mobula-dev/mobula/controlplane/service"
	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Config says how to run the control plane. The zero value needs a Dir and a Disk, or InMemory.
type Config struct {
	// Dir is where the control plane stores its data. It is created if necessary, and only one process may use it at a time. It is required
	// unless InMemory is set.
	Dir string
	// Disk reads and writes Dir. Open requires it unless InMemory is set. Package replica provides its own.
	Disk *shard.Disk
	// InMemory keeps everything in memory.
	InMemory bool
	// Logger receives the log; nil discards it.
	Logger *slog.Logger
	// Limits bound the stored data. They are part of the state: nil keeps the stored limits, which start as state.DefaultLimits. Zero
	// fields take their defaults.
	Limits *mobulav1.StateLimits
	// QueueBytes bounds the writes that wait for the disk; beyond it they are refused. 0 is 64 MiB.
	QueueBytes int
	// HistoryBytes bounds the changes from which a watch can resume. 0 is 16 MiB.
	HistoryBytes int
	// SnapshotBytes is how much log is written before a snapshot replaces it. 0 is 64 MiB.
	SnapshotBytes int
	// DiskReserve is the free disk space below which writes are refused. 0 is 32 MiB.
	DiskReserve uint64
	// DiskTimeout is how long a caller waits for a stalled disk. After that, writes are refused until the disk responds. 0 is 3 s.
	DiskTimeout time.Duration
	// MaxStreams bounds the watches that are open at a time. 0 is 4,096.
	MaxStreams int
	// Lease is how long a node may miss heartbeats before it is marked dead. 0 means forever, for a standalone node.
	Lease time.Duration
}

// Validate returns an error if the configuration is invalid.
func (c Config) Validate() error {
	if !c.InMemory && c.Dir == "" {
		return errors.New("control plane config: Dir is empty")
	}
	if c.QueueBytes < 0 || c.HistoryBytes < 0 || c.SnapshotBytes < 0 || c.DiskTimeout < 0 || c.MaxStreams < 0 || c.Lease < 0 {
		return errors.New("control plane config: a bound is negative")
	}
	return nil
}

// limits returns the limits with their defaults filled in, or nil to keep the stored limits.
func (c Config) limits() *mobulav1.StateLimits {
	if c.Limits == nil {
		return nil
	}
	limits := state.DefaultLimits()
	proto.Merge(limits, c.Limits)
	return limits
}

// Shard returns the configuration of the shard with the given number.
func (c Config) Shard(number int) shard.Config {
	return shard.Config{
		Dir:           filepath.Join(c.Dir, fmt.Sprint("shard-", number)),
		Disk:          c.Disk,
		InMemory:      c.InMemory,
		Number:        uint32(number),
		Logger:        c.Logger,
		Limits:        c.limits(),
		QueueBytes:    c.QueueBytes,
		HistoryBytes:  c.HistoryBytes,
		SnapshotBytes: c.SnapshotBytes,
		DiskReserve:   c.DiskReserve,
		DiskTimeout:   c.DiskTimeout,
	}
}

// Server is a running control plane.
type Server struct {
	shard   *shard.Shard
	members *members.Members
	handler *service.Handler
}

// Open starts the control plane and returns when it is serving. It fails with a shard.LockedError if another process uses the directory,
// with a shard.CorruptError if the directory is damaged, and with shard.ErrDiskFull or shard.ErrDiskStalled if it cannot write.
func Open(ctx context.Context, cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s, err := shard.Open(ctx, cfg.Shard(0))
	if err != nil {
		return nil, fmt.Errorf("open control plane: %w", err)
	}
	if l := s.Stale().Layout(); len(l.GetServers()) > 1 || len(l.GetShards()) > 0 {
		return nil, errors.Join(fmt.Errorf("open control plane: %w", shard.ErrNotAlone), s.Close())
	}
	m := members.Open(s, cfg.Lease, cfg.Logger)
	return &Server{shard: s, members: m, handler: service.New(service.Alone(s), m, cfg.MaxStreams)}, nil
}

// Register makes a gRPC server serve the control plane. Call it before the server starts.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	mobulav1.RegisterControlPlaneServiceServer(r, s.handler)
}

// Close stops the control plane. It closes the streams and answers the writes in progress. It may be called more than once, and gives up
// after five seconds if the disk hangs. The caller must also stop the gRPC server, before or after Close.
func (s *Server) Close() error {
	s.members.Close()
	return s.shard.Close()
}
