package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// jobPrefix is a job's id or the start of one, in lower case. It is empty if no job was named.
type jobPrefix string

// parseJobPrefix checks a job's id or the start of one. what is the flag or the argument, for the error.
func parseJobPrefix(what, text string) (jobPrefix, error) {
	digits := strings.ToLower(text)
	if len(digits) > 2*idSize || strings.Trim(digits, "0123456789abcdef") != "" {
		return "", fmt.Errorf("%s %q: want the id of a job, 32 hexadecimal digits, or the start of one", what, text)
	}
	return jobPrefix(digits), nil
}

// resolve returns the id of the only job that has the prefix. A whole id and an empty prefix are returned without
// asking the node.
func (p jobPrefix) resolve(ctx context.Context, c *agent.Client) ([]byte, error) {
	if len(p) == 0 || len(p) == 2*idSize {
		return hex.DecodeString(string(p))
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	l, err := listJobs(ctx, c, &query{limit: limitMax, internal: true})
	if err != nil {
		return nil, err
	}
	matches := slices.DeleteFunc(l.rows, func(j *mobulav1.JobInfo) bool {
		return !strings.HasPrefix(hex.EncodeToString(j.GetRecord().GetJobId()), string(p))
	})
	switch len(matches) {
	case 0:
		return nil, fmt.Errorf("no job has an id that starts with %q\n\"mobula list jobs\" lists the jobs", p)
	case 1:
		return matches[0].GetRecord().GetJobId(), nil
	default:
		return nil, fmt.Errorf("%d jobs have an id that starts with %q, such as %x and %x: give more digits",
			len(matches), p, matches[0].GetRecord().GetJobId(), matches[1].GetRecord().GetJobId())
	}
}

// resolveOrNewest is like resolve, but an empty prefix stands for the newest job.
func (p jobPrefix) resolveOrNewest(ctx context.Context, c *agent.Client) ([]byte, error) {
	if p != "" {
		return p.resolve(ctx, c)
	}
	l, err := listJobs(ctx, c, &query{limit: 1})
	if err != nil {
		return nil, err
	}
	if len(l.rows) == 0 {
		return nil, errNoJob
	}
	return l.rows[0].GetRecord().GetJobId(), nil
}
