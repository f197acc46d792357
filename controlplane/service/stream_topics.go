package service

import (
	"context"
	"errors"
	"math"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// topicsOf validates a request for topics, and returns those that continue and those that are new.
func topicsOf(req *mobulav1.WatchRecordsRequest) (continued, added []topic.Topic, err error) {
	table := req.GetPrefix().GetTable()
	switch {
	case !proto.Equal(req.GetPrefix(), &mobulav1.RecordKey{Table: table}) || req.GetIncludeExisting() ||
		req.GetShard() != 0:
		return nil, nil, errors.New("topics cannot be combined with a prefix, a shard or include_existing")
	case len(req.GetTopics())+len(req.GetNewTopics()) > topic.Max:
		return nil, nil, errors.New("the watch has too many topics")
	}
	if continued, err = topic.Decode(table, req.GetTopics()); err != nil {
		return nil, nil, err
	}
	added, err = topic.Decode(table, req.GetNewTopics())
	return continued, added, err
}

// watchTopics serves a watch of topics. Only the changes of these topics wake it. It gets no bookmarks, because the
// history knows for each topic whether a watch can resume.
func (w *watch) watchTopics(ctx context.Context, req *mobulav1.WatchRecordsRequest) error {
	continued, added, err := topicsOf(req)
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	// A resumed watch needs this read too, because it may come from a server that is ahead of this one.
	views, err := w.handler.store.Read(ctx, false)
	if err != nil {
		return Status(err)
	}
	w.shard, w.at = w.handler.store.Local()[0], req.GetAfterRevision()
	all, now := slices.Concat(continued, added), views[0].Revision()
	changed, cancel := w.shard.Subscribe(all)
	defer cancel()
	if w.at > now { // The revision is of another state, such as the one before a restore.
		return Status(shardcore.ErrForgotten)
	}
	if err := w.sendChanges(continued, now); errors.Is(err, shardcore.ErrForgotten) {
		return Status(err)
	} else if err != nil {
		return err
	}
	if err := w.sendRecords(views[0].RecordsOf(added), now); err != nil {
		return err
	}
	w.at = now
	for err = w.send(&mobulav1.WatchRecordsResponse{Revision: now, Synced: true}); err == nil; {
		if err = w.sendChanges(all, math.MaxUint64); errors.Is(err, shardcore.ErrForgotten) {
			return w.send(&mobulav1.WatchRecordsResponse{Revision: w.at, Cut: true})
		} else if err == nil {
			err = w.handler.wait(ctx, changed)
		}
	}
	return err
}

// sendChanges sends the changes of some topics that the shard has applied, up to a revision.
func (w *watch) sendChanges(topics []topic.Topic, through uint64) error {
	for {
		events, next, err := w.shard.ChangesOf(topics, w.at, through, pieceBytes)
		if err != nil {
			return err
		}
		if w.at = next; len(events) == 0 {
			return nil
		}
		if err := w.sendEvents(events, next); err != nil {
			return err
		}
	}
}
