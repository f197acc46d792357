package jobs

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"strconv"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/keystore"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// addressLabel is the label in which a node of a cluster has its IP address.
const addressLabel = "mobula.dev/address"

// listNodes returns the records of the nodes, by their ids in hexadecimal.
func listNodes(
	ctx context.Context, control mobulav1.ControlPlaneServiceClient,
) (map[string]*mobulav1.NodeRecord, error) {
	nodes := make(map[string]*mobulav1.NodeRecord)
	err := keystore.EachRecord(ctx, control,
		&mobulav1.ListRecordsRequest{
			Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES},
		}, func(r *mobulav1.Record) {
			nodes[ownerOf(r.GetNode().GetRef()).Node] = r.GetNode()
		})
	return nodes, err
}

// getNode returns the record of the node with an id in hexadecimal, or nil.
func getNode(
	ctx context.Context, control mobulav1.ControlPlaneServiceClient, node string,
) (*mobulav1.NodeRecord, error) {
	r, err := keystore.GetRecord(ctx, control,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: fromHex(node)})
	return r.GetNode(), err
}

func fromHex(text string) []byte {
	id, _ := hex.DecodeString(text) // A corrupt id is not found.
	return id
}

// addressOf returns the IP address of a node, or "" for nil.
func addressOf(node *mobulav1.NodeRecord) string {
	if node == nil {
		return ""
	}
	for _, label := range node.GetLabels() {
		if label.GetName() == addressLabel {
			return label.GetValue()
		}
	}
	return "127.0.0.1" // The node is not in a cluster.
}

// listDetails returns the submissions and the plain drivers, in the order of their starts.
func (s *service) listDetails(ctx context.Context) ([]submission.Details, error) {
	records, err := s.list(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := listNodes(ctx, s.host.Control)
	if err != nil {
		return nil, err
	}
	all, submitted := []submission.Details{}, make(map[string]bool)
	queues := submission.Queues(records)
	for _, r := range records {
		if all = append(all, r.DetailsIn(queues[r.Owner])); r.Driver != nil {
			submitted[r.Driver.ID] = true
		}
		for _, a := range r.Earlier {
			submitted[a.JobID] = true
		}
	}
	err = keystore.EachRecord(ctx, s.host.Control,
		&mobulav1.ListRecordsRequest{
			Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_JOBS},
		}, func(r *mobulav1.Record) {
			if job := r.GetJob(); !submitted[hex.EncodeToString(job.GetJobId())] &&
				!keyspace.IsReserved(job.GetNamespace()) {
				all = append(all, driverDetails(job, nodes))
			}
		})
	slices.SortStableFunc(all, func(a, b submission.Details) int { return cmp.Compare(a.StartMS, b.StartMS) })
	return all, err
}

// details describes one submission. Only for a queued submission of another owner does it read the other records.
func (s *service) details(ctx context.Context, r submission.Record) (submission.Details, error) {
	if !r.Queued() || r.Owner == s.self {
		return r.DetailsIn(s.queue.places()), nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	records, err := s.store.list(ctx)
	return r.DetailsIn(submission.Queues(records)[r.Owner]), err
}

// driverDetails describes a job that was not submitted.
func driverDetails(job *mobulav1.JobRecord, nodes map[string]*mobulav1.NodeRecord) submission.Details {
	node := ownerOf(job.GetNode()).Node
	r := submission.Record{
		Request: submission.Request{Entrypoint: job.GetProgram()},
		Message: job.GetCause().GetMessage(),
		Node:    node,
		StartMS: job.GetStartedUnixNs() / int64(time.Millisecond),
		EndMS:   job.GetEndedUnixNs() / int64(time.Millisecond),
		Driver: &submission.DriverInfo{
			ID: hex.EncodeToString(job.GetJobId()), IP: addressOf(nodes[node]), PID: strconv.Itoa(int(job.GetPid())),
		},
	}
	switch job.GetStatus() {
	case mobulav1.JobStatus_JOB_STATUS_RUNNING:
		r.Status = submission.Running
	case mobulav1.JobStatus_JOB_STATUS_SUCCEEDED:
		r.Status = submission.Succeeded
	case mobulav1.JobStatus_JOB_STATUS_STOPPED:
		r.Status = submission.Stopped
	default:
		r.Status = submission.Failed
	}
	d := r.Details()
	d.Type = submission.TypeDriver
	return d
}
