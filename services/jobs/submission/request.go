package submission

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mobula-dev/mobula/internal/labels"
)

const (
	// idBytesMax leaves room for a prefix within the 256 bytes of a namespace.
	idBytesMax = 200 // limits.md: submissionID
	// quantityMin is the smallest quantity of a resource that the scheduler can count, and quantityMax keeps its units
	// within an int64.
	quantityMin, quantityMax = 0.0001, 1e14
)

// Request is the body of POST /api/jobs.
type Request struct {
	// Entrypoint is a command for /bin/sh.
	Entrypoint string `json:"entrypoint"`
	// SubmissionID is the id. If it is empty, the server chooses one.
	SubmissionID string `json:"submission_id,omitempty"`
	// JobID is an older name of SubmissionID.
	JobID string `json:"job_id,omitempty"`
	// RuntimeEnv is the runtime environment of the entrypoint and of its tasks.
	RuntimeEnv RuntimeEnv `json:"runtime_env,omitempty"`
	// Metadata is kept for the client. It also has the options PriorityKey, MaxRetriesKey and RetryErrorsKey.
	Metadata map[string]string `json:"metadata,omitempty"`
	// CPUs, GPUs, Memory (in bytes) and Resources are reserved while the entrypoint runs.
	CPUs      float64            `json:"entrypoint_num_cpus,omitempty"`
	GPUs      float64            `json:"entrypoint_num_gpus,omitempty"`
	Memory    float64            `json:"entrypoint_memory,omitempty"`
	Resources map[string]float64 `json:"entrypoint_resources,omitempty"`
	// LabelSelector has conditions on the labels of the entrypoint's node.
	LabelSelector map[string]string `json:"entrypoint_label_selector,omitempty"`
}

// HasDemand reports whether the entrypoint asks for resources or labels. If it does not, it runs on the owner.
func (r Request) HasDemand() bool {
	return r.CPUs > 0 || r.GPUs > 0 || r.Memory > 0 || len(r.Resources) > 0 || len(r.LabelSelector) > 0
}

// Check says what is wrong with a request whose SubmissionID is set.
func (r Request) Check() error {
	if strings.TrimSpace(r.Entrypoint) == "" || strings.ContainsRune(r.Entrypoint, 0) {
		return errors.New("entrypoint must be a shell command, without NUL characters")
	}
	quantities := map[string]float64{
		"entrypoint_num_cpus": r.CPUs, "entrypoint_num_gpus": r.GPUs, "entrypoint_memory": r.Memory,
	}
	for _, name := range slices.Sorted(maps.Keys(r.Resources)) {
		if slices.Contains([]string{"", "CPU", "GPU", "memory"}, name) {
			return fmt.Errorf("entrypoint_resources cannot have the name %q: use entrypoint_num_cpus, "+
				"entrypoint_num_gpus or entrypoint_memory", name)
		}
		quantities[fmt.Sprintf("entrypoint_resources[%.100q]", name)] = r.Resources[name]
	}
	for _, name := range slices.Sorted(maps.Keys(quantities)) {
		if q := quantities[name]; q != 0 && (q < quantityMin || q > quantityMax) {
			return fmt.Errorf("%s is %v, but must be 0 or from %v to %v", name, q, quantityMin, quantityMax)
		}
	}
	if r.GPUs > 1 && r.GPUs != math.Trunc(r.GPUs) {
		return fmt.Errorf("entrypoint_num_gpus is %v, but must be a whole number if it is above 1", r.GPUs)
	}
	if err := labels.Check(r.LabelSelector); err != nil {
		return fmt.Errorf("entrypoint_label_selector: %w", err)
	}
	if _, err := r.parsePriority(); err != nil {
		return err
	}
	if err := r.checkRetries(); err != nil {
		return err
	}
	if err := r.RuntimeEnv.Check(); err != nil {
		return err
	}
	return CheckID(r.SubmissionID)
}

// CheckID says what is wrong with the id of a submission. Ray's clients put an id into a URL without escaping it.
func CheckID(id string) error {
	switch {
	case id == "" || id == "." || id == ".." || len(id) > idBytesMax:
		return fmt.Errorf(`the submission id %.100q must have from 1 to %d bytes, and cannot be "." or ".."`, id,
			idBytesMax)
	case strings.ContainsAny(id, `/\?#%`) || strings.ContainsFunc(id, unicode.IsControl) || !utf8.ValidString(id):
		return fmt.Errorf(`the submission id %q must be text without control characters, and without / \ ? # %%`, id)
	}
	return nil
}
