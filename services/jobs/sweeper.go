package jobs

import (
	"context"
	"errors"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/keystore"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// sweepInterval is the pause between two sweeps.
const sweepInterval = 5 * time.Second

// sweeper deletes the stored packages that no submission needs, and kills such detached supervisors. An owner leaves a
// supervisor if the owner is lost just before or after an attempt, or cannot reach the supervisor for a stop. Every
// node with an HTTP port sweeps.
type sweeper struct {
	host     httproute.Host
	packages *storedPackages
	records  scanner
}

func (w *sweeper) run(ctx context.Context) {
	for sleep(ctx, sweepInterval) {
		if err := w.sweep(ctx); err != nil {
			w.host.Logger.Debug("cannot remove what submissions have left", "error", err)
		}
	}
}

// sweep reads the records last, because a record is written before its packages and its supervisors exist.
func (w *sweeper) sweep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var names []*mobulav1.NameRecord
	q := &mobulav1.ListRecordsRequest{
		Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NAMES, Namespace: supervisorNames},
	}
	errNames := keystore.EachRecord(ctx, w.host.Control, q, func(r *mobulav1.Record) {
		if r.GetName().GetActor().GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			names = append(names, r.GetName())
		}
	})
	keys, err := w.packages.keys.Versions(ctx, "")
	if err := errors.Join(errNames, err); err != nil || len(names)+len(keys) == 0 {
		return err
	}
	unfinished, complete, err := w.records.scan(ctx)
	if !complete {
		return err
	}
	err = w.packages.collect(ctx, keys, unfinished)
	for _, name := range names {
		if !slices.ContainsFunc(unfinished, func(r submission.Stored) bool { return r.Needs(name.GetName()) }) {
			err = errors.Join(err, killSupervisor(ctx, w.host, name.GetActorId()))
		}
	}
	return err
}
