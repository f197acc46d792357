package main

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const usageHelp = `Show how much each node has used in the last ten minutes: the latest value, the mean and the peak.
--json prints every sample, one for each second. With --day, there is one for each minute of a day.

Busy CPUs and memory are those of the node's whole machine or container. The load of GPUs is shown
where nvidia-smi reports it.

  mobula usage
  mobula usage --workers
  mobula usage --day --node 5be0c38e --json`

func newUsage() *cobra.Command {
	var t target
	var node string
	var asJSON bool
	request := &mobulav1.GetUsageRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER}
	cmd := &cobra.Command{
		Use:   "usage",
		Short: "Show the use of CPUs, GPUs, memory and object stores over time",
		Long:  usageHelp,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				only, err := nodeNamed(ctx, c, node)
				if err != nil {
					return err
				}
				r, err := c.GetUsage(ctx, request)
				if err != nil {
					return explainOldNode(err)
				}
				r.Nodes = slices.DeleteFunc(r.Nodes, func(u *mobulav1.NodeUsage) bool {
					return only != nil && !slices.Equal(u.GetNodeId(), only)
				})
				return printUsage(cmd, r, asJSON)
			})
		},
	}
	t.flags(cmd)
	f := cmd.Flags()
	f.StringVar(&node, "node", "", "show only the node with this id or id prefix")
	f.BoolVar(&request.ByMinute, "day", false, "show the last day, by the minute")
	f.BoolVar(&request.Workers, "workers", false, "also show the present use of each worker")
	f.BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// series is one measurement of a node over time.
type series struct {
	title, key string
	values     []float64
	capacity   float64 // 0 if there is none
	isBytes    bool
}

// seriesOf returns the measurements of a node. It leaves out those of GPUs that the node does not have or cannot
// measure.
func seriesOf(u *mobulav1.NodeUsage) []series {
	all := []series{
		{"tasks per second", "tasks_per_second", u.GetTasksPerSecond(), 0, false},
		{"CPUs reserved", "cpus_reserved", u.GetCpusReserved(), u.GetCpusOffered(), false},
		{"CPUs busy", "cpus_used", u.GetCpusUsed(), u.GetCpus(), false},
		{"memory", "memory_bytes", u.GetMemoryBytes(), u.GetMemoryCapacityBytes(), true},
		{"object store", "store_bytes", u.GetStoreBytes(), u.GetStoreCapacityBytes(), true},
		{"spilled", "spilled_bytes", u.GetSpilledBytes(), 0, true},
	}
	if u.GetGpus() > 0 {
		all = append(all, series{"GPUs reserved", "gpus_reserved", u.GetGpusReserved(), u.GetGpus(), false})
	}
	hasMemory := u.GetGpuMemoryCapacityBytes() > 0
	// An older node lists no devices, and has either all figures or none.
	if devices := u.GetGpuDevices(); slices.ContainsFunc(devices, hasUtilization) || len(devices) == 0 && hasMemory {
		all = append(all, series{"GPUs busy", "gpus_used", u.GetGpusUsed(), u.GetGpus(), false})
	}
	if hasMemory {
		all = append(all,
			series{"GPU memory", "gpu_memory_bytes", u.GetGpuMemoryBytes(), u.GetGpuMemoryCapacityBytes(), true})
	}
	return all
}

func printUsage(cmd *cobra.Command, r *mobulav1.GetUsageResponse, asJSON bool) error {
	missing, err := reportCoverage(cmd, "samples", r.GetCoverage())
	if err != nil {
		return err
	}
	if asJSON {
		nodes := make([]object, 0, len(r.GetNodes()))
		for _, u := range r.GetNodes() {
			nodes = append(nodes, usageObject(u))
		}
		return writeJSON(cmd.OutOrStdout(), object{{"nodes", nodes}, {"missing", missing}})
	}
	out := &textWriter{w: cmd.OutOrStdout()}
	for i, u := range r.GetNodes() {
		if i > 0 {
			out.printf("\n")
		}
		if len(u.GetUnixS()) == 0 {
			out.printf("Node %x has no samples yet.\n", u.GetNodeId())
		} else {
			out.printf("Node %x\n", u.GetNodeId())
			out.keep(writeTable(out.w, seriesColumns(),
				slices.DeleteFunc(seriesOf(u), func(s series) bool { return len(s.values) == 0 })))
		}
		if len(u.GetGpuDevices()) > 0 {
			out.printf("\n")
			out.keep(writeTable(out.w, gpuColumns(), u.GetGpuDevices()))
		}
		if len(u.GetWorkers()) > 0 {
			out.printf("\n")
			out.keep(writeTable(out.w, workerUsageColumns(), u.GetWorkers()))
		}
	}
	if len(r.GetNodes()) == 0 {
		return errors.New("the node has no samples, because it is dead or did not answer")
	}
	return out.err
}

// usageObject returns a node's capacities, and one JSON object for each sample.
func usageObject(u *mobulav1.NodeUsage) object {
	capacity, samples := object{}, make([]object, len(u.GetUnixS()))
	for i, unixS := range u.GetUnixS() {
		samples[i] = object{{"time", stamp(int64(unixS) * 1e9)}}
	}
	for _, s := range seriesOf(u) {
		if s.capacity > 0 {
			capacity = append(capacity, field{s.key, s.capacity})
		}
		for i, value := range s.values[:min(len(s.values), len(samples))] {
			samples[i] = append(samples[i], field{s.key, value})
		}
	}
	return object{
		{"node_id", nodeIDOf(u.GetNodeId())}, {"capacity", capacity}, {"samples", samples}, {
			"workers", rowsOf(workerUsageColumns(), u.GetWorkers()),
		},
		{"gpus", rowsOf(gpuColumns(), u.GetGpuDevices())},
	}
}

// cell returns a value of the series for a table.
func (s series) cell(value float64) any {
	if s.isBytes {
		return bytesCount(value)
	}
	return rounded(value)
}

// rounded returns a value that is not negative with two decimals.
func rounded(value float64) float64 { return float64(int64(value*100+0.5)) / 100 }

func seriesColumns() []column[series] {
	return []column[series]{
		{"USE", "", func(s series) any { return s.title }},
		{"LATEST", "", func(s series) any { return s.cell(s.values[len(s.values)-1]) }},
		{"MEAN", "", func(s series) any {
			sum := 0.0
			for _, value := range s.values {
				sum += value
			}
			return s.cell(sum / float64(len(s.values)))
		}},
		{"PEAK", "", func(s series) any { return s.cell(slices.Max(s.values)) }},
		{"OF", "", func(s series) any {
			if s.capacity == 0 {
				return ""
			}
			return s.cell(s.capacity)
		}},
	}
}

func workerUsageColumns() []column[*mobulav1.WorkerUsage] {
	type row = *mobulav1.WorkerUsage
	return []column[row]{
		{"WORKER", "worker_id", func(w row) any { return hex.EncodeToString(w.GetWorkerId()) }},
		{"PID", "pid", func(w row) any { return process(w.GetPid()) }},
		{"CPUS", "cpus_used", func(w row) any { return rounded(w.GetCpusUsed()) }},
		{"MEMORY", "memory_bytes", func(w row) any { return bytesCount(w.GetMemoryBytes()) }},
	}
}
