package submission

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
)

const (
	// RequestBytesMax limits a request. Its record must fit into a key of the control plane, and its runtime
	// environment into a frame. Both have at most 1 MiB.
	RequestBytesMax = 768 << 10 // limits.md: submissionRequest
	// restBytesMax limits a request without its packages. Its entrypoint and the rest of its runtime environment must
	// each fit into the 128 KiB that Linux allows for an argument or a variable.
	restBytesMax = 64 << 10 // limits.md: submissionRequestRest
)

// CheckSize says which limit a request exceeds, if any.
func (r Request) CheckSize() error {
	stored, errStored := json.Marshal(r)
	r.RuntimeEnv = r.RuntimeEnv.WithoutPackages()
	rest, err := PlainJSON(r)
	switch {
	case len(stored) > RequestBytesMax:
		return fmt.Errorf("the request is larger than %d KiB when it is stored", RequestBytesMax>>10)
	case len(rest) > restBytesMax:
		return fmt.Errorf("the request is larger than %d KiB without the fields pip and uv", restBytesMax>>10)
	}
	return errors.Join(errStored, err)
}

// WithoutPackages returns a copy without the fields that list packages.
func (e RuntimeEnv) WithoutPackages() RuntimeEnv {
	e = maps.Clone(e)
	delete(e, "pip")
	delete(e, "uv")
	return e
}

// PlainJSON encodes a value without the escapes for HTML, which would make it longer than it was sent.
func PlainJSON(value any) (string, error) {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return strings.TrimSpace(text.String()), err
}
