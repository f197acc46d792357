package autoscaler

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

// rayCluster is the part of a RayCluster that the autoscaler reads. JSON names are matched without regard to case.
type rayCluster struct {
	Spec struct {
		AutoscalerOptions autoscalerOptions
		HeadGroupSpec     struct{ RayStartParams map[string]string }
		WorkerGroupSpecs  []workerGroup
	}
}

type autoscalerOptions struct {
	IdleTimeoutSeconds *int
	UpscalingMode      string
}

type workerGroup struct {
	GroupName                                 string
	Replicas, MaxReplicas, IdleTimeoutSeconds *int
	MinReplicas, NumOfHosts, Priority         int
	Suspend                                   bool
	Resources                                 map[string]quantity
	Labels, RayStartParams                    map[string]string
	ScaleStrategy                             struct{ WorkersToDelete []string }
	Template                                  struct {
		Spec struct {
			Containers []struct {
				Resources struct{ Limits, Requests map[string]quantity }
			}
		}
	}
}

// pod is the part of a pod that the autoscaler reads.
type pod struct {
	Metadata struct {
		Name, DeletionTimestamp string
		Labels                  map[string]string
	}
	Status struct {
		Phase                                    string
		Conditions                               []struct{ Type, Status, Message string }
		InitContainerStatuses, ContainerStatuses []struct {
			State struct {
				Waiting struct{ Reason, Message string }
			}
		}
	}
}

// obstacle says why a pod cannot start, or returns "".
func (p pod) obstacle() string {
	for _, c := range p.Status.Conditions {
		if c.Type == "PodScheduled" && c.Status == "False" {
			return fmt.Sprintf("pod %s cannot be scheduled: %s", p.Metadata.Name, c.Message)
		}
	}
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if w := c.State.Waiting; w.Message != "" {
			return fmt.Sprintf("pod %s cannot start: %s: %s", p.Metadata.Name, w.Reason, w.Message)
		}
	}
	return ""
}

// desired returns how many pods the operator keeps in the group.
func (w workerGroup) desired() int {
	return min(max(*cmp.Or(w.Replicas, new(0)), w.MinReplicas), *cmp.Or(w.MaxReplicas, new(math.MaxInt32)))
}

// declaration returns the group for a decision, or why it cannot be scaled.
func (w workerGroup) declaration(options autoscalerOptions, startTimeout time.Duration) (decision.Group, error) {
	if w.NumOfHosts > 1 {
		return decision.Group{}, errors.New("replicas with several hosts (numOfHosts) are not supported")
	}
	idle := *cmp.Or(w.IdleTimeoutSeconds, options.IdleTimeoutSeconds, new(int(defaultIdleTimeout/time.Second)))
	g := decision.Group{
		Name:         w.GroupName,
		Priority:     w.Priority,
		IdleTimeout:  int64(max(idle, 1)) * int64(time.Second),
		StartTimeout: int64(startTimeout),
	}
	if !w.Suspend {
		g.Max = min(max(*cmp.Or(w.MaxReplicas, new(nodesMax)), 0), nodesMax)
		g.Min = min(max(w.MinReplicas, 0), g.Max)
	}
	amounts, err := w.amounts()
	if err == nil {
		g.Resources, err = unitsOf(amounts)
	}
	labels, labelsErr := w.labels()
	g.Labels = memberLabels(w.GroupName, labels)
	return g, cmp.Or(err, labelsErr)
}

// amounts returns the resources that the operator passes to "ray start". The group's resources take precedence over its
// rayStartParams, and those over the first container's limits.
func (w workerGroup) amounts() (map[string]float64, error) {
	// Without a limit, a node has all CPUs of its machine. The first node shows how many that is.
	amounts := map[string]float64{"CPU": 1}
	if containers := w.Template.Spec.Containers; len(containers) > 0 {
		r := containers[0].Resources
		if cpus := cmp.Or(r.Limits["cpu"], r.Requests["cpu"]); cpus > 0 {
			amounts["CPU"] = math.Ceil(float64(cpus))
		}
		accelerators := map[string]string{
			"memory": "memory", "google.com/tpu": "TPU", "aws.amazon.com/neuroncore": "neuron_cores",
		}
		for _, name := range slices.Sorted(maps.Keys(r.Limits)) {
			if as := accelerators[name]; as != "" {
				amounts[as] = float64(r.Limits[name])
			} else if isGPU(name) && amounts["GPU"] == 0 {
				amounts["GPU"] = float64(r.Limits[name])
			}
		}
	}
	for flag, name := range map[string]string{"num-cpus": "CPU", "num-gpus": "GPU", "memory": "memory"} {
		// It may also be a variable of the pod's shell.
		if n, err := strconv.ParseFloat(unquote(w.RayStartParams[flag]), 64); err == nil {
			amounts[name] = n
		}
	}
	if text := unquote(w.RayStartParams["resources"]); text != "" {
		var custom map[string]float64
		if json.Unmarshal([]byte(text), &custom) != nil {
			return nil, fmt.Errorf("rayStartParams.resources is not a JSON object of numbers: %.100s", text)
		}
		maps.Copy(amounts, custom)
	}
	for _, name := range slices.Sorted(maps.Keys(w.Resources)) {
		switch amount, lower := float64(w.Resources[name]), strings.ToLower(name); {
		case lower == "cpu":
			amounts["CPU"] = math.Ceil(amount)
		case lower == "memory":
			amounts["memory"] = amount
		case isGPU(lower):
			amounts["GPU"] = amount
		default:
			amounts[name] = amount
		}
	}
	return amounts, nil
}

// isGPU reports whether the operator counts a resource of Kubernetes as GPUs.
func isGPU(name string) bool {
	return strings.HasSuffix(name, "gpu") || strings.HasPrefix(name, "nvidia.com/mig-")
}

// labels returns the labels that the operator passes to "ray start".
func (w workerGroup) labels() (map[string]string, error) {
	labels, text := make(map[string]string), unquote(w.RayStartParams["labels"])
	switch {
	case len(w.Labels) > 0 || text == "":
		return w.Labels, nil
	case strings.HasPrefix(text, "{"):
		if json.Unmarshal([]byte(text), &labels) != nil {
			return nil, fmt.Errorf("rayStartParams.labels is not a JSON object of strings: %.100s", text)
		}
	default:
		for pair := range strings.SplitSeq(text, ",") {
			name, value, _ := strings.Cut(pair, "=")
			labels[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	return labels, nil
}

// unquote returns a value of rayStartParams as the pod's shell passes it on.
func unquote(text string) string {
	switch last := len(text) - 1; {
	case last > 0 && text[0] == '\'' && text[last] == '\'':
		return text[1:last]
	case last > 0 && text[0] == '"' && text[last] == '"':
		return strings.ReplaceAll(text[1:last], `\"`, `"`)
	default:
		return text
	}
}

// quantity is an amount in the notation of Kubernetes, such as 2, "500m" or "4Gi". One that cannot be read is 0, as it
// is for the operator.
type quantity float64

// UnmarshalJSON implements json.Unmarshaler.
func (q *quantity) UnmarshalJSON(text []byte) error {
	amount, _ := parseQuantity(strings.Trim(string(text), `"`)) // It is 0 after an error.
	*q = quantity(amount)
	return nil
}

func parseQuantity(text string) (float64, error) {
	number := strings.TrimRight(text, "mkKMGTPi")
	factor, known := map[string]float64{
		"":   1,
		"m":  1,
		"k":  1e3,
		"M":  1e6,
		"G":  1e9,
		"T":  1e12,
		"P":  1e15,
		"Ki": 1 << 10,
		"Mi": 1 << 20,
		"Gi": 1 << 30,
		"Ti": 1 << 40,
		"Pi": 1 << 50,
	}[text[len(number):]]
	n, err := strconv.ParseFloat(number, 64)
	if err != nil || !known {
		return 0, fmt.Errorf("%q is not a quantity", text)
	}
	if strings.HasSuffix(text, "m") {
		return n / 1000, nil
	}
	return n * factor, nil
}
