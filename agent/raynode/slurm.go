package raynode

import (
	"context"
	"fmt"
	"maps"
	"os"
	"strconv"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/internal/registry"
)

// jobLabel is the label that has the id of a node's Slurm job.
const jobLabel = "mobula.dev/slurm-job"

// jobCheckTimeout bounds the questions to a head about its job.
const jobCheckTimeout = 30 * time.Second

// followAllocation adapts a node to the Slurm job in which it runs, if any. Not every site confines a job to its CPUs,
// so the machine's own figure may be too high. GPUs need nothing here, because Slurm sets CUDA_VISIBLE_DEVICES.
func followAllocation(node *agent.Config) {
	job := registry.SlurmJob()
	if job == "" {
		return
	}
	labels := map[string]string{jobLabel: job}
	maps.Copy(labels, node.Labels)
	node.Labels = labels
	if cpus, err := strconv.Atoi(os.Getenv("SLURM_CPUS_ON_NODE")); err == nil && cpus > 0 &&
		node.CPUs == 0 && !node.NoCPUs {
		node.CPUs = min(float64(cpus), machine.This().CPUs())
	}
}

// CheckHeadsJob waits for a head, and fails if the head and this process are in different Slurm jobs. Jobs of one user
// have the same token, so a member would otherwise join another job that has the same port on the same machine. Outside
// Slurm it does nothing.
func CheckHeadsJob(ctx context.Context, head HeadAddress, password string, timeout time.Duration) error {
	own := registry.SlurmJob()
	if own == "" {
		return nil
	}
	if err := AwaitHead(ctx, head.String(), timeout, func() {}); err != nil {
		return err
	}
	if job := headsJob(ctx, head, password); job != "" && job != own {
		return fmt.Errorf("the head at %v belongs to Slurm job %s: give each job its own port, "+
			"such as $((20000 + SLURM_JOB_ID %% 10000))", head, job)
	}
	return nil
}

// headsJob returns the Slurm job of a head. It returns "" if the head has no job or cannot be asked, which the attempt
// to join then reports.
func headsJob(ctx context.Context, head HeadAddress, password string) string {
	ctx, cancel := context.WithTimeout(ctx, jobCheckTimeout)
	defer cancel()
	c, err := dialHead(ctx, head.String(), password)
	if err != nil {
		return ""
	}
	defer c.Close() //nolint:errcheck // it was only read
	// A head answers just before it lists itself.
	if c.AwaitNodes(ctx, 1, jobCheckTimeout) != nil {
		return ""
	}
	nodes, _ := c.liveNodes(ctx) // After an error there are none.
	for _, n := range nodes {
		if Label(n, "mobula.dev/role") == "head" {
			return Label(n, jobLabel)
		}
	}
	return ""
}
