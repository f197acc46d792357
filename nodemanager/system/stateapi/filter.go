package stateapi

import (
	"bytes"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/internal/id"
)

// filterMax bounds a text in a request, in bytes.
const filterMax = 256

// checkID rejects a filter that is neither empty nor an id of that size.
func checkID(what string, filter []byte, size int) error {
	if len(filter) != 0 && len(filter) != size {
		return status.Errorf(codes.InvalidArgument, "%s id has %d bytes, want %d", what, len(filter), size)
	}
	return nil
}

// checkJob rejects a filter that is neither empty nor a job id.
func checkJob(filter []byte) error { return checkID("job", filter, len(id.Job{})) }

// checkText rejects a text that is longer than any name.
func checkText(field, text string) error {
	if len(text) > filterMax {
		return status.Errorf(codes.InvalidArgument, "%s has %d bytes, but at most %d are allowed", field,
			len(text), filterMax)
	}
	return nil
}

// idSet validates the task or actor ids of a request, and returns them as a set.
func idSet(what string, ids [][]byte) (map[string]bool, error) {
	if len(ids) > limitMax {
		return nil, status.Errorf(codes.InvalidArgument, "the request has %d %s ids, but at most %d are allowed",
			len(ids), what, limitMax)
	}
	set := make(map[string]bool, len(ids))
	for _, b := range ids {
		if len(b) != id.TaskSize {
			return nil, status.Errorf(codes.InvalidArgument, "%s id has %d bytes, want %d", what, len(b), id.TaskSize)
		}
		set[string(b)] = true
	}
	return set, nil
}

// matches reports whether an id passes a filter. An empty filter matches every id.
func matches(filter, id []byte) bool { return len(filter) == 0 || bytes.Equal(filter, id) }
