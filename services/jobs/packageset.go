package jobs

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"os"
	"slices"

	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// partBytes is how much of a package is sent in one call. Such a part stays out of the object store, which may be full.
const partBytes = 96 << 10

// packageSet has the packages of one submission. The node that has accepted the submission has them as files until the
// first attempt starts.
type packageSet struct {
	stored *storedPackages
	files  map[string]*os.File // by name. An open file stays readable when its package expires.
	err    error               // why a package could not be opened. That fails the submission, as it does in Ray.
}

func packageNames(record submission.Record) []string {
	env, _ := record.Request.RuntimeEnv.Parse() // The request has been checked.
	return slices.Compact(slices.Sorted(slices.Values(env.Packages())))
}

// open opens the uploaded packages.
func (p *packageSet) open(uploads *packageStore, record submission.Record) {
	p.files = make(map[string]*os.File)
	for _, name := range packageNames(record) {
		if p.files[name], p.err = uploads.open(name); p.err != nil {
			p.close()
			return
		}
	}
}

func (p *packageSet) close() {
	for _, f := range p.files {
		_ = f.Close() // It was only read.
	}
	p.files = nil
}

// content returns a reader of an open package from its start.
func (p *packageSet) content(name string) io.Reader {
	return io.NewSectionReader(p.files[name], 0, math.MaxInt64)
}

// digests returns the value of Record.Packages, or an error if the control plane cannot have all packages.
func (p *packageSet) digests() (map[string]string, error) {
	all := make(map[string]string)
	for name := range p.files {
		hash := sha256.New()
		switch size, err := io.Copy(hash, io.LimitReader(p.content(name), storedBytesMax+1)); {
		case err != nil:
			return nil, err
		case size > storedBytesMax:
			return nil, errPackageTooLarge
		}
		all[name] = hex.EncodeToString(hash.Sum(nil))
	}
	return all, nil
}

// store copies the packages of a record to the control plane. The record must have been written.
func (p *packageSet) store(ctx context.Context, record submission.Record) error {
	for name, digest := range record.Packages {
		if err := p.stored.put(ctx, digest, p.content(name)); err != nil {
			return err
		}
	}
	return nil
}

// send sends all packages to a supervisor.
func (p *packageSet) send(ctx context.Context, record submission.Record, actor supervisor.Handle) error {
	for _, name := range packageNames(record) {
		receiver := partWriter(func(part []byte) error { return actor.Receive(ctx, name, part) })
		var err error
		if p.files[name] != nil {
			_, err = io.CopyBuffer(receiver, p.content(name), make([]byte, partBytes))
		} else {
			err = p.stored.copyTo(ctx, record.Packages[name], receiver)
		}
		if err != nil {
			return fmt.Errorf("send the package %s to the entrypoint's node: %w", name, err)
		}
	}
	return nil
}

// partWriter gets what is written in parts of at most partBytes.
type partWriter func(part []byte) error

// Write implements io.Writer.
func (w partWriter) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, partBytes) {
		if err := w(part); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}
