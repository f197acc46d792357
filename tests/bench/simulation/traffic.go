package main

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// traffic counts what the nodes of a process receive from the control plane, and can break their watches.
type traffic struct {
	records, bytes, opened atomic.Int64

	mu      sync.Mutex // guards cancels
	cancels []context.CancelFunc
}

// call is a grpc.UnaryClientInterceptor.
func (t *traffic) call(
	ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
	o ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, reply, cc, o...)
	t.count(reply)
	return err
}

// watch is a grpc.StreamClientInterceptor.
func (t *traffic) watch(
	ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer,
	o ...grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx, cancel := context.WithCancel(ctx)
	t.mu.Lock()
	t.cancels = append(t.cancels, cancel)
	t.mu.Unlock()
	t.opened.Add(1)
	stream, err := open(ctx, d, cc, method, o...)
	return countedStream{stream, t}, err
}

// breakWatches ends all streams at once, as the loss of a server does.
func (t *traffic) breakWatches() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, cancel := range t.cancels {
		cancel()
	}
	t.cancels = nil
}

func (t *traffic) count(message any) {
	switch m := message.(type) {
	case *mobulav1.BeatResponse:
		return
	case *mobulav1.WatchRecordsResponse:
		t.records.Add(int64(len(m.GetEvents())))
	case interface{ GetRecords() []*mobulav1.Record }:
		t.records.Add(int64(len(m.GetRecords())))
	}
	if m, ok := message.(interface{ SizeVT() int }); ok {
		t.bytes.Add(int64(m.SizeVT()))
	}
}

// countedStream counts the messages of a stream.
type countedStream struct {
	grpc.ClientStream
	traffic *traffic
}

// RecvMsg implements grpc.ClientStream.
func (s countedStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	s.traffic.count(m)
	return err
}
