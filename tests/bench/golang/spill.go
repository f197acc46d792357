package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

const (
	spillStore = 200e6
	// spillBytes go through the store in values of spillValue.
	spillBytes = 2e9
	spillValue = 10e6
)

// spilling puts ten times what the store has room for. Beside it stands what the disk does with as many bytes that are
// written one after another and flushed; the two take turns, since others may use the disk. A put does not wait for the
// disk as long as the kernel's cache of files has room, so it can be faster.
func spilling(ctx context.Context, r *runner) (rows []row, err error) {
	value := make([]byte, spillValue)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	var disk, puts []float64
	for range r.repeats(3) {
		d, err := plainWrite(r.dir, value)
		if err != nil {
			return nil, err
		}
		disk = append(disk, spillBytes/1e9/d.Seconds())
		if d, err = r.putAll(ctx, value); err != nil {
			return nil, err
		}
		puts = append(puts, spillBytes/1e9/d.Seconds())
	}
	return []row{
		rowOf("disk, 2 GB written and flushed", "GB/s", disk...),
		rowOf("put 2 GB through a store of 200 MB", "GB/s", puts...),
	}, nil
}

// plainWrite writes the value to a file again and again, and waits for the disk.
func plainWrite(dir string, value []byte) (took time.Duration, err error) {
	f, err := os.Create(filepath.Join(dir, "plain"))
	if err != nil {
		return 0, fmt.Errorf("measure the disk: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	start := time.Now()
	for range int(spillBytes / spillValue) {
		if _, err := f.Write(value); err != nil {
			return 0, fmt.Errorf("measure the disk: %w", err)
		}
	}
	if err := f.Sync(); err != nil {
		return 0, fmt.Errorf("measure the disk: %w", err)
	}
	return time.Since(start), nil
}

// putAll puts the value again and again on a node of its own, and keeps the refs.
func (r *runner) putAll(ctx context.Context, value []byte) (took time.Duration, err error) {
	r.drop() // this process has one session at a time
	n, err := r.fresh(ctx, "--store-bytes", fmt.Sprint(int(spillStore)), "--spill-dir", r.dir)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, n.close()) }()
	refs := make([]mobula.Ref[[]byte], int(spillBytes/spillValue))
	start := time.Now()
	for i := range refs {
		if refs[i], err = mobula.Put(n.ctx, value); err != nil {
			return 0, err
		}
	}
	took = time.Since(start)
	for _, ref := range refs {
		ref.Release()
	}
	return took, nil
}
