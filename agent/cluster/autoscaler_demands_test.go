package cluster

import (
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestAStatedDemandCountsWhileItIsValidAndRenewed(t *testing.T) {
	t.Parallel()
	// The Python client writes this form. Never change the sample.
	const sample = `{"version": 1, "bundles": [{"resources": {"GPU": 10000}, "labelSelector": {"zone": "a"}, "count": 2}]}`
	var leases demandLeases
	for _, step := range []struct {
		second           int64
		version          uint64
		value            string
		demands, expired int
	}{
		{0, 1, sample, 1, 0},
		{10, 2, sample, 1, 0},
		{25, 2, sample, 1, 0},
		{26, 2, sample, 0, 1},
		{27, 3, sample, 1, 0},
		{28, 4, `{"version": 1, "bundles": [{"count": 1, "bundles": [{"count": 1, "resources": {"CPU": -1}}]}]}`, 0, 0},
		{29, 5, "{", 0, 0},
		{50, 5, "{", 0, 1},
	} {
		key := &mobulav1.KeyRecord{Key: "demand/a", Version: step.version, Value: []byte(step.value)}
		demands, expired := leases.read([]*mobulav1.Record{{Kind: &mobulav1.Record_Key{Key: key}}},
			time.Unix(step.second, 0))
		if len(demands) != step.demands || len(expired) != step.expired {
			t.Errorf("%+v: the demands are %v, and the expired keys %v", step, demands, expired)
		}
	}
}
