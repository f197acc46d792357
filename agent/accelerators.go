package agent

import (
	"context"
	"fmt"
	"maps"
	"os"
	"strconv"
	"unicode/utf8"

	"github.com/mobula-dev/mobula/agent/gpu"
	"github.com/mobula-dev/mobula/internal/accelerator"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
)

// acceleratorPrefix, followed by an accelerator type, names the custom resource of a node that has such accelerators.
const acceleratorPrefix = "accelerator_type:"

// acceleratorLabels are Ray's and Mobula's labels for the type of a node's accelerators.
var acceleratorLabels = []string{"ray.io/accelerator-type", "mobula.dev/accelerator-type"}

// accelerators returns the number of GPUs of the node, and their type and variable if those are known.
func (a *Agent) accelerators(ctx context.Context) (count int, kind, variable string, err error) {
	found, err := gpu.Detect(ctx)
	if err != nil {
		a.log.Warn("cannot detect GPUs", "error", err)
	}
	if len(found) > 0 {
		variable = accelerator.NVIDIA
	} else if found = gpu.DetectAMD(); len(found) > 0 {
		variable = accelerator.AMD
	}
	if len(found) > resource.MaxDevices {
		a.log.Warn("the node uses only some of the GPUs", "gpus", len(found), "used", resource.MaxDevices)
		found = found[:resource.MaxDevices]
	}
	count = len(found)
	if a.cfg.GPUs != nil {
		count = *a.cfg.GPUs
		if visible, set := os.LookupEnv(variable); set && count > len(found) && len(found) > 0 {
			return 0, "", "", fmt.Errorf("%d GPUs were requested, but %s=%s leaves %d", count, variable,
				visible, len(found))
		}
	}
	if count > 0 && len(found) > 0 {
		kind = gpu.Type(found[0].Name)
	}
	return count, kind, variable, nil
}

// addAccelerators adds the node's GPUs to its capacity, and their type as a resource and a label.
func (a *Agent) addAccelerators(ctx context.Context, c *capacity) error {
	count, kind, variable, err := a.accelerators(ctx)
	if err != nil {
		return err
	}
	c.request.GPUs, c.gpuVariable = int64(count)*resource.Unit, variable
	c.labels = maps.Clone(a.cfg.Labels)
	if err := checkLabels(c.labels); err != nil {
		return err
	}
	if kind == "" {
		return nil
	}
	if m, installed := gpu.NewMonitor(count); installed && variable == accelerator.NVIDIA {
		c.gpuMonitor = m
	}
	if _, given := c.request.Custom[acceleratorPrefix+kind]; !given {
		c.request.Custom[acceleratorPrefix+kind] = resource.Unit
	}
	if c.labels == nil {
		c.labels = make(map[string]string)
	}
	for _, name := range acceleratorLabels {
		if _, given := c.labels[name]; !given {
			c.labels[name] = kind
		}
	}
	return nil
}

// labelsMax is the maximum number of labels that a user may give a node, and labelMax the maximum length of a name or
// value in bytes. The control plane accepts 64 labels, including those that every node has.
const labelsMax, labelMax = 56, 256

// checkLabels rejects labels that would make the control plane reject the whole node.
func checkLabels(labels map[string]string) error {
	if len(labels) > labelsMax {
		return fmt.Errorf("%d labels were given, but the limit is %d", len(labels), labelsMax)
	}
	for name, value := range labels {
		if name == "" || len(name) > labelMax || len(value) > labelMax || !utf8.ValidString(name+value) {
			return fmt.Errorf("label %.40q: want a name of 1 to %d bytes and a value of at most %d",
				name, labelMax, labelMax)
		}
	}
	return nil
}

// memoryMonitor returns the memory threshold above which workers are killed, the policy that chooses them, and the
// retries of their tasks. The configuration takes precedence over Mobula's and Ray's environment variables.
func (a *Agent) memoryMonitor() (oom.Config, error) {
	m := oom.Config{Threshold: a.cfg.MemoryThreshold}
	for _, name := range []string{"MOBULA_MEMORY_THRESHOLD", "RAY_memory_usage_threshold"} {
		text := os.Getenv(name)
		if text == "" || m.Threshold != 0 {
			continue
		}
		threshold, err := strconv.ParseFloat(text, 64)
		if err != nil || !(threshold > 0) {
			return m, fmt.Errorf("%s=%q: want a fraction of the memory, such as 0.95, or 1 for no limit", name, text)
		}
		m.Threshold = threshold
	}
	if os.Getenv("RAY_memory_monitor_refresh_ms") == "0" {
		m.Threshold = 1
	}
	switch policy := os.Getenv("MOBULA_MEMORY_POLICY"); policy {
	case "", "default":
	case "retriable-first":
		m.RetriableFirst = true
	default:
		return m, fmt.Errorf("MOBULA_MEMORY_POLICY=%q: want default or retriable-first", policy)
	}
	if text := os.Getenv("RAY_task_oom_retries"); text != "" {
		if retries, err := strconv.ParseInt(text, 10, 32); err == nil {
			m.Retries, m.NoRetries = int(retries), retries == 0
		} else { // Version 0.3.0 starts with any value.
			a.log.Warn("RAY_task_oom_retries has no effect, because it is not a number of retries", "value", text)
		}
	}
	return m, nil
}
