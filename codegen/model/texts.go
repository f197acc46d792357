package model

import (
	"strconv"
	"strings"
)

// Texts returns the options by name, with values in the format that Set parses. It returns nil if there are none. It
// omits Views, which affect only how the function reads its arguments and do not concern callers.
func (o *Options) Texts() map[string]string {
	out := map[string]string{}
	for name, v := range map[string]*float64{"cpu": o.CPU, "gpu": o.GPU} {
		if v != nil {
			out[name] = amount(*v)
		}
	}
	for name, v := range map[string]*int{
		"max_retries":       o.MaxRetries,
		"max_restarts":      o.MaxRestarts,
		"max_task_retries":  o.MaxTaskRetries,
		"max_pending_calls": o.MaxPendingCalls,
		"max_concurrency":   o.MaxConcurrency,
		"backpressure":      o.Backpressure,
		"priority":          o.Priority,
	} {
		if v != nil {
			out[name] = strconv.Itoa(*v)
		}
	}
	for name, v := range map[string]*int64{
		"time_limit": o.TimeLimit, "retry_delay": o.RetryDelay, "retry_delay_max": o.RetryDelayMax,
	} {
		if v != nil {
			out[name] = amount(float64(*v)/1e9) + "s"
		}
	}
	if o.Memory != nil {
		out["memory"] = strconv.FormatInt(*o.Memory, 10)
	}
	if o.RetryErrors {
		out["retry_errors"] = strings.Join(o.RetryNames, ",")
	}
	if o.Isolated {
		out["isolation"] = "process"
	}
	if o.Detached {
		out["lifetime"] = "detached"
	}
	var pairs []string
	for _, r := range o.Resources {
		pairs = append(pairs, r.Name+":"+amount(r.Units))
	}
	if len(pairs) > 0 {
		out["resources"] = strings.Join(pairs, ",")
	}
	pairs = nil
	for _, l := range o.Labels {
		pairs = append(pairs, l.Key+":"+l.Value)
	}
	if len(pairs) > 0 {
		out["label"] = strings.Join(pairs, ",")
	}
	if len(out) == 0 {
		return nil
	}
	return out
}

// amount formats a number without an exponent.
func amount(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
