package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/autoscaling"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

const (
	// requestKey is the key of the request for resources, and requestVersion the version of its stored form.
	requestKey, requestVersion = "request", 1
	// groupsKey is the key of the node groups, and groupsVersion the version of their stored form.
	groupsKey, groupsVersion = "groups", 1
	// requestBundlesMax limits the different bundles of a request, and requestCountMax the count of each.
	requestBundlesMax, requestCountMax = 1000, 1 << 31
	// reportBytesMax limits the autoscaler's status.
	reportBytesMax = 256 << 10
)

// autoscalerKeys implements clusterv1.AutoscalerServiceServer with keys of the control plane.
type autoscalerKeys struct {
	clusterv1.UnimplementedAutoscalerServiceServer
	cluster *cluster
	// client identifies this writer. A new id for each report would push other clients out of the control plane's table
	// of requests.
	client []byte
	// sequence has the number of the last command. A writer takes it out, so that one command is under way at a time.
	sequence chan uint64
	leases   demandLeases
}

func newAutoscalerKeys(c *cluster) *autoscalerKeys {
	k := &autoscalerKeys{cluster: c, client: make([]byte, 16), sequence: make(chan uint64, 1)}
	_, _ = rand.Read(k.client) // never fails: crypto/rand ends the process instead
	k.sequence <- 0
	return k
}

// ReportAutoscaler implements clusterv1.AutoscalerServiceServer.
func (k *autoscalerKeys) ReportAutoscaler(
	ctx context.Context, r *clusterv1.ReportAutoscalerRequest,
) (*clusterv1.ReportAutoscalerResponse, error) {
	s := r.GetStatus()
	if size := proto.Size(s); s.GetId() == "" || size > reportBytesMax {
		return nil, status.Errorf(codes.InvalidArgument, "the status needs an id, and may have %d bytes; it has %d",
			reportBytesMax, size)
	}
	if err := k.cluster.awaitServed(ctx); err != nil {
		return nil, err
	}
	last, version, err := autoscaling.ReadStatus(ctx, k.cluster.records, mobulav1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	if last.GetState() == mobulav1.AutoscalerStatus_STATE_RUNNING && last.GetId() != s.GetId() {
		return nil, status.Errorf(codes.AlreadyExists,
			"the cluster has another autoscaler, %s. Stop it, or wait %v if it was killed",
			last.GetId(), autoscaling.Lease)
	}
	put := &mobulav1.PutKey{
		Namespace: keyspace.AutoscalerStatus, Key: autoscaling.StatusKey, Condition: mobulav1.PutKey_CONDITION_ABSENT,
	}
	if version != 0 {
		put.Condition, put.Version = mobulav1.PutKey_CONDITION_VERSION, version
	}
	s.UpdatedUnixNs = time.Now().UnixNano()
	if put.Value, err = proto.Marshal(s); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	groups, err := protojson.Marshal(&clusterv1.NodeGroups{
		Version: groupsVersion, UpdatedUnixNs: s.GetUpdatedUnixNs(), Groups: r.GetGroups(),
	})
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	// The groups come first, so that a program finds them as soon as the status says that the autoscaler runs.
	if err := k.put(ctx, &mobulav1.PutKey{Namespace: keyspace.Autoscaler, Key: groupsKey, Value: groups}); err != nil {
		return nil, err
	}
	return new(clusterv1.ReportAutoscalerResponse), k.put(ctx, put)
}

// SetResourceRequest implements clusterv1.AutoscalerServiceServer.
func (k *autoscalerKeys) SetResourceRequest(
	ctx context.Context, r *clusterv1.SetResourceRequestRequest,
) (*clusterv1.SetResourceRequestResponse, error) {
	request := &clusterv1.ResourceRequest{Version: requestVersion, Bundles: r.GetRequest().GetBundles()}
	value, err := protojson.Marshal(request)
	if err := errors.Join(err, checkRequest(request)); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if err := k.cluster.awaitServed(ctx); err != nil {
		return nil, err
	}
	return new(clusterv1.SetResourceRequestResponse), k.put(ctx,
		&mobulav1.PutKey{Namespace: keyspace.Autoscaler, Key: requestKey, Value: value})
}

// GetResourceRequest implements clusterv1.AutoscalerServiceServer.
func (k *autoscalerKeys) GetResourceRequest(
	ctx context.Context, _ *clusterv1.GetResourceRequestRequest,
) (*clusterv1.GetResourceRequestResponse, error) {
	if err := k.cluster.awaitServed(ctx); err != nil {
		return nil, err
	}
	got, err := k.cluster.records.GetRecords(ctx, &mobulav1.GetRecordsRequest{
		Keys: []*mobulav1.RecordKey{
			{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.Autoscaler, Name: requestKey},
		},
	})
	if err != nil {
		return nil, err
	}
	demands, err := k.statedDemands(ctx)
	if err != nil {
		return nil, err
	}
	key := got.GetRecords()[0].GetKey()
	if key == nil {
		return &clusterv1.GetResourceRequestResponse{Demands: demands}, nil
	}
	request, err := decodeRequest(key.GetValue())
	if err != nil {
		return nil, status.Errorf(codes.DataLoss,
			"the request for resources cannot be read, so it must be made again: %v", err)
	}
	return &clusterv1.GetResourceRequestResponse{Request: request, Demands: demands}, nil
}

// decodeRequest reads a stored request. Any client may have written it.
func decodeRequest(value []byte) (*clusterv1.ResourceRequest, error) {
	request := new(clusterv1.ResourceRequest)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(value, request); err != nil {
		return nil, err
	}
	return request, checkRequest(request)
}

func checkRequest(r *clusterv1.ResourceRequest) error {
	switch {
	case r.GetVersion() != requestVersion:
		return fmt.Errorf("it has version %d, and this node reads version %d", r.GetVersion(), requestVersion)
	case len(r.GetBundles()) > requestBundlesMax:
		return fmt.Errorf("the request has %d different bundles, but the limit is %d",
			len(r.GetBundles()), requestBundlesMax)
	}
	for _, b := range r.GetBundles() {
		if b.GetCount() == 0 || b.GetCount() >= requestCountMax {
			return fmt.Errorf("a bundle has the count %d: want 1 to %d", b.GetCount(), requestCountMax-1)
		}
		for name, units := range b.GetResources() {
			if name == "" || units < 0 {
				return fmt.Errorf("a bundle has %d units of %.40q: want a name, and an amount that is not negative",
					units, name)
			}
		}
	}
	return nil
}

// put writes a key. It fails with ABORTED if the condition does not hold.
func (k *autoscalerKeys) put(ctx context.Context, put *mobulav1.PutKey) error {
	return k.apply(ctx, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}})
}

// apply numbers a command, and applies it.
func (k *autoscalerKeys) apply(ctx context.Context, command *mobulav1.Command) error {
	var last uint64
	select {
	case last = <-k.sequence:
		defer func() { k.sequence <- last + 1 }()
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	command.Sequence = last + 1
	b := &mobulav1.Batch{ClientId: k.client, Acked: last, Commands: []*mobulav1.Command{command}}
	got, err := k.cluster.records.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: b})
	if err != nil {
		return err
	}
	if r := got.GetResult().GetResults()[0]; r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
		return status.Error(codes.Aborted, r.GetMessage())
	}
	return nil
}
