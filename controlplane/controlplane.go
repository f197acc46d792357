// Package controlplane stores the cluster's metadata: nodes, jobs, actors, names, functions, keys, and the lineage from
// which lost tasks are run again. This data survives when everything else restarts.
//
// The package wires the layers together. Package state is the pure state machine. Package shardcore applies log entries
// to it, and package shard makes the log durable and replicates it with Raft. Package members tracks the nodes'
// heartbeats and, with package placement, selects nodes for work. Package service provides the gRPC API.
//
// Open starts a standalone control plane in memory, which is what a program embeds. Package replica stores the data in
// a directory, and supports several servers and shards.
package controlplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/members"
	"github.com/mobula-dev/mobula/controlplane/service"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Config says how to run the control plane. The zero value needs a Dir or InMemory.
type Config struct {
	// Dir is where the control plane stores its data. It is created if necessary, and only one process may use it at a
	// time. It is required unless InMemory is set.
	Dir string
	// InMemory keeps everything in memory.
	InMemory bool
	// Logger receives the log; nil discards it.
	Logger *slog.Logger
	// Limits bound the stored data. They are part of the state: nil keeps the stored limits, which start as
	// state.DefaultLimits. Zero fields take their defaults.
	Limits *mobulav1.StateLimits
	// QueueBytes bounds the writes that wait for the disk; beyond it they are refused. 0 is 64 MiB.
	QueueBytes int
	// HistoryBytes bounds the changes from which a watch can resume. 0 is 16 MiB.
	HistoryBytes int
	// SnapshotBytes is how much log is written before a snapshot replaces it. 0 is 64 MiB.
	SnapshotBytes int
	// DiskReserve is the free disk space below which writes are refused. 0 is 32 MiB.
	DiskReserve uint64
	// DiskTimeout is how long a caller waits for a stalled disk. After that, writes are refused until the disk
	// responds. 0 is 3 s.
	DiskTimeout time.Duration
	// MaxStreams bounds the watches that are open at a time. 0 is service.DefaultMaxStreams.
	MaxStreams int
	// Lease is how long a node may miss heartbeats before it is marked dead, unless its record has a lease. 0 means
	// forever, for a standalone node.
	Lease time.Duration
}

// Validate returns an error if the configuration is invalid.
func (c Config) Validate() error {
	if !c.InMemory && c.Dir == "" {
		return errors.New("control plane config: Dir is empty")
	}
	if c.QueueBytes < 0 || c.HistoryBytes < 0 || c.SnapshotBytes < 0 || c.DiskTimeout < 0 ||
		c.MaxStreams < 0 || c.Lease < 0 {
		return errors.New("control plane config: a bound is negative")
	}
	return nil
}

// FullLimits returns the limits with their defaults filled in, or nil to keep the stored limits.
func (c Config) FullLimits() *mobulav1.StateLimits {
	if c.Limits == nil {
		return nil
	}
	limits := state.DefaultLimits()
	proto.Merge(limits, c.Limits)
	return limits
}

// Server is a running control plane.
type Server struct {
	shard   *shardcore.Memory
	members *members.Members
	handler *service.Handler
}

// Open starts a control plane in memory. The settings for a disk and for the queue of writes do not apply to it.
func Open(ctx context.Context, cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if !cfg.InMemory {
		return nil, errors.New("open control plane: only package replica can store it in a directory")
	}
	s := shardcore.NewMemory(cfg.HistoryBytes)
	if err := shardcore.SetLimits(ctx, s, cfg.FullLimits()); err != nil {
		s.Close()
		return nil, fmt.Errorf("open control plane: %w", err)
	}
	m := members.Open(s, cfg.Lease, cfg.Logger)
	return &Server{shard: s, members: m, handler: service.New(service.Alone(s), m, cfg.MaxStreams)}, nil
}

// Register makes a gRPC server serve the control plane. Call it before the server starts.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	mobulav1.RegisterControlPlaneServiceServer(r, s.handler)
}

// Close stops the control plane. It closes the streams, and may be called more than once.
// The caller must also stop the gRPC server, before or after Close.
func (s *Server) Close() error {
	s.members.Close()
	s.shard.Close()
	return nil
}
