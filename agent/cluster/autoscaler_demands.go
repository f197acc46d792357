package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

const (
	// demandPrefix begins the key under which a run of a library states its demand.
	demandPrefix = "demand/"
	// demandLease is how long such a key counts after it was written. Its writer renews it every three seconds.
	demandLease = 15 * time.Second
	// demandsMax limits the demands of all keys, and demandCountMax the count of a demand or of one of its bundles.
	demandsMax, demandCountMax = 1000, 100_000
	// deletionsMax limits how many expired keys one call deletes.
	deletionsMax = 16
)

// demandLeases finds the keys that are no longer renewed. It compares their versions, so the writers' clocks do not
// matter.
type demandLeases struct {
	mu   sync.Mutex
	seen map[demandWrite]time.Time // guarded by mu; when each write was first listed
}

type demandWrite struct {
	key     string
	version uint64
}

// read returns the valid demands of the current keys, and the names of the expired keys.
func (l *demandLeases) read(records []*mobulav1.Record, now time.Time) (demands []*mobulav1.Demand, expired []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.seen
	l.seen = make(map[demandWrite]time.Time, len(records))
	for _, r := range records {
		write := demandWrite{r.GetKey().GetKey(), r.GetKey().GetVersion()}
		since, known := before[write]
		if !known {
			since = now
		}
		if l.seen[write] = since; now.Sub(since) > demandLease {
			expired = append(expired, write.key)
		} else if stated, err := decodeRequest(r.GetKey().GetValue()); err == nil &&
			!slices.ContainsFunc(stated.GetBundles(), invalidDemand) {
			demands = append(demands, stated.GetBundles()...)
		}
	}
	return demands[:min(len(demands), demandsMax)], expired
}

func invalidDemand(d *mobulav1.Demand) bool {
	for _, units := range d.GetResources() {
		if units < 0 {
			return true
		}
	}
	return d.GetCount() == 0 || d.GetCount() > demandCountMax || slices.ContainsFunc(d.GetBundles(), invalidDemand)
}

// statedDemands returns the demands in the first 1,000 keys, and deletes expired keys.
func (k *autoscalerKeys) statedDemands(ctx context.Context) ([]*mobulav1.Demand, error) {
	page, err := k.cluster.records.ListRecords(ctx, &mobulav1.ListRecordsRequest{
		Prefix: &mobulav1.RecordKey{
			Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.Autoscaler, Name: demandPrefix,
		},
	})
	if err != nil {
		return nil, err
	}
	demands, expired := k.leases.read(page.GetRecords(), time.Now())
	for _, key := range expired[:min(len(expired), deletionsMax)] {
		remove := &mobulav1.DeleteKey{Namespace: keyspace.Autoscaler, Key: key}
		// The next call tries again.
		_ = k.apply(ctx, &mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: remove}})
	}
	return demands, nil
}
