package jobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/keystore"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// storedBytesMax limits one package in the control plane, and storedTotalMax limits all of them to a quarter of its
	// room for keys.
	storedBytesMax = 32 << 20 // limits.md: storedPackage
	storedTotalMax = 64 << 20 // limits.md: storedPackages
	// storedPartBytes is the size of one key. Small keys do not delay other commands for long.
	storedPartBytes = 256 << 10
)

var (
	errPackageTooLarge = fmt.Errorf("a package has more than %d MiB: leave files out with .gitignore or with excludes",
		storedBytesMax>>20)
	errStoredFull = fmt.Errorf(
		"the packages of unfinished submissions would have more than %d MiB: wait until some have finished",
		storedTotalMax>>20,
	)
	errPackageLost = errors.New("it was uploaded to a node that is lost, and the control plane has no intact copy")
)

// storedPackages keeps packages in the control plane, for later owners and attempts. A package is split over the keys
// DIGEST/NUMBER-SIZE. The index key DIGEST is written last, and lists those keys. This layout belongs to version 2 of
// the records.
//
// A package that no unfinished record names is deleted. That is safe while another node stores the same package,
// because that node writes its record first and then changes the version of the index. The deletion requires the
// versions that were read before the records.
type storedPackages struct {
	keys    *keystore.Store
	storing chan struct{} // has an element during put, so that a burst of submissions writes its package once
}

func newStoredPackages(control mobulav1.ControlPlaneServiceClient) *storedPackages {
	return &storedPackages{keys: keystore.New(control, keyspace.SubmissionPackages), storing: make(chan struct{}, 1)}
}

// put stores a package of at most storedBytesMax.
func (p *storedPackages) put(ctx context.Context, digest string, content io.Reader) error {
	select {
	case p.storing <- struct{}{}:
		defer func() { <-p.storing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	index, err := p.keys.Get(ctx, digest)
	if err != nil {
		return err
	}
	if index != nil {
		if renewed, err := p.keys.Put(ctx, digest, index.GetValue(), index.GetVersion()); renewed || err != nil {
			return err
		}
	}
	data, err := io.ReadAll(content)
	if err := cmp.Or(err, p.checkRoom(ctx, digest, len(data))); err != nil {
		return err
	}
	var names []string
	for part := range slices.Chunk(data, storedPartBytes) {
		name := fmt.Sprintf("%s/%d-%d", digest, len(names), len(part))
		if _, err := p.keys.Put(ctx, name, part, keystore.Any); err != nil {
			return err
		}
		names = append(names, name)
	}
	_, err = p.keys.Put(ctx, digest, []byte(strings.Join(names, " ")), keystore.Any)
	return err
}

// checkRoom returns errStoredFull if a package does not fit. Nodes that store packages at the same time may exceed the
// limit together.
func (p *storedPackages) checkRoom(ctx context.Context, digest string, size int) error {
	keys, err := p.keys.Versions(ctx, "")
	for _, key := range keys {
		_, text, _ := strings.Cut(key.GetKey(), "-")
		if n, err := strconv.Atoi(text); err == nil && !strings.HasPrefix(key.GetKey(), digest) {
			size += n
		}
	}
	if size > storedTotalMax {
		return errStoredFull
	}
	return err
}

// get returns the value of a key, or errPackageLost.
func (p *storedPackages) get(ctx context.Context, name string) ([]byte, error) {
	if name == "" {
		return nil, errPackageLost
	}
	key, err := p.keys.Get(ctx, name)
	if err == nil && key == nil {
		err = errPackageLost
	}
	return key.GetValue(), err
}

// hasAll reports whether all packages of a record are known to be stored.
func (p *storedPackages) hasAll(ctx context.Context, record submission.Record) bool {
	return !slices.ContainsFunc(packageNames(record), func(name string) bool {
		_, err := p.get(ctx, record.Packages[name])
		return err != nil
	})
}

// copyTo writes a package to w. After an error, what it has written must not be used.
func (p *storedPackages) copyTo(ctx context.Context, digest string, w io.Writer) error {
	index, err := p.get(ctx, digest)
	if err != nil {
		return err
	}
	hash := sha256.New()
	for name := range strings.FieldsSeq(string(index)) {
		part, err := p.get(ctx, name)
		if err == nil {
			_, err = io.MultiWriter(hash, w).Write(part)
		}
		if err != nil {
			return err
		}
	}
	if hex.EncodeToString(hash.Sum(nil)) != digest {
		return errPackageLost
	}
	return nil
}

// collect deletes the keys that no unfinished record needs. The keys must have been listed before the records.
func (p *storedPackages) collect(
	ctx context.Context, keys []*mobulav1.KeyRecord, unfinished []submission.Stored,
) error {
	needed := make(map[string]bool)
	for _, r := range unfinished {
		for _, digest := range r.Packages {
			needed[digest] = true
		}
	}
	for _, key := range keys { // An index comes before its parts.
		if digest, _, _ := strings.Cut(key.GetKey(), "/"); !needed[digest] {
			deleted, err := p.keys.Delete(ctx, key)
			if err != nil {
				return err
			}
			needed[digest] = !deleted
		}
	}
	return nil
}
