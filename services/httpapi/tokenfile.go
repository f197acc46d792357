package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
)

const (
	// tokensFile is the file in a node's directory in which earlier versions kept the created tokens.
	tokensFile    = "http-tokens.json"
	tokensVersion = 1
)

// tokenFile is the content of tokensFile. The file stays after its tokens have been copied to the control plane, so
// that they are still valid after a rollback.
type tokenFile struct {
	path    string
	Version int           `json:"version"`
	Tokens  []storedToken `json:"tokens"`
}

// readTokenFile reads a file, which may be missing.
func readTokenFile(path string) (tokenFile, error) {
	f := tokenFile{path: path}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &f)
	}
	if err == nil && f.Version != tokensVersion {
		err = fmt.Errorf("the file has version %d, but this program reads version %d", f.Version, tokensVersion)
	}
	if err != nil {
		return f, fmt.Errorf(
			"read the tokens in %s (without the file, only those that the cluster has copied stay valid): %w", path,
			err,
		)
	}
	return f, nil
}

// remove removes a token from the file, if the file has it.
func (f *tokenFile) remove(id string) error {
	next := *f
	next.Tokens = slices.DeleteFunc(slices.Clone(f.Tokens), func(t storedToken) bool { return t.ID == id })
	if len(next.Tokens) == len(f.Tokens) {
		return nil
	}
	err := writePrivate(f.path, next, os.O_SYNC)
	if err == nil {
		*f = next
	}
	return err
}
