// Package autoscaling reads the report that a cluster's autoscaler keeps in the control plane.
package autoscaling

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

const (
	// StatusKey is the key of the report in the namespace keyspace.AutoscalerStatus.
	StatusKey = "status"
	// Lease is how long an autoscaler counts as running after a report. During that time no other autoscaler can
	// report.
	Lease = 30 * time.Second
	// forgottenAfter is the age at which a report is no longer shown.
	forgottenAfter = time.Hour
)

// ReadStatus returns the latest report, and the version of its key or 0. The report is nil if there is none, or if it
// is old or unreadable.
func ReadStatus(
	ctx context.Context, control mobulav1.ControlPlaneServiceClient, how mobulav1.Consistency,
) (*mobulav1.AutoscalerStatus, uint64, error) {
	resp, err := control.GetRecords(ctx, &mobulav1.GetRecordsRequest{
		Consistency: how, Keys: []*mobulav1.RecordKey{
			{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.AutoscalerStatus, Name: StatusKey},
		},
	})
	if err != nil || len(resp.GetRecords()) == 0 {
		return nil, 0, err
	}
	key := resp.GetRecords()[0].GetKey()
	return decode(key.GetValue(), time.Now()), key.GetVersion(), nil
}

// decode returns a stored report with its state at the time now. It returns nil if the report is unreadable or too old.
func decode(value []byte, now time.Time) *mobulav1.AutoscalerStatus {
	s := new(mobulav1.AutoscalerStatus)
	if proto.Unmarshal(value, s) != nil {
		return nil
	}
	switch age := now.Sub(time.Unix(0, s.GetUpdatedUnixNs())); {
	case age > forgottenAfter:
		return nil
	case age > Lease && s.GetState() == mobulav1.AutoscalerStatus_STATE_RUNNING:
		s.State = mobulav1.AutoscalerStatus_STATE_SILENT
	}
	return s
}
