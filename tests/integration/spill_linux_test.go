//go:build !portable

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// numbered is a value that says in many places which one it is.
func numbered(i, n int) []byte {
	b := make([]byte, n)
	for at := 0; at < n; at += 4096 {
		b[at] = byte(i)
	}
	return b
}

func checkNumbered(t *testing.T, i int, b []byte) {
	t.Helper()
	for at := 0; at < len(b); at += 4096 {
		if b[at] != byte(i) {
			t.Fatalf("value %d says at %d that it is %d", i, at, b[at])
		}
	}
}

func TestWhatDoesNotFitTheStoreGoesToDiskAndComesBack(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		const store, size = 32 * mib, 4 * mib
		n := 10 * store / size
		if !long.Enabled() {
			n = 3 * store / size
		}
		dir := t.TempDir()
		ctx := harness.Open(t, mobula.WithStoreBytes(store), mobula.WithSpillDir(dir))
		var refs []mobula.Ref[[]byte]
		for i := range n {
			ref, err := mobula.Put(ctx, numbered(i, size))
			if err != nil {
				t.Fatal(err)
			}
			refs = append(refs, ref)
		}
		use := harness.Status(t, harness.Embedded(t)).GetNode().GetStore()
		if use.GetDiskBytes() < uint64(n*size-store) || use.GetUsedBytes() > store {
			t.Errorf("of %d bytes %d lie on disk, and the store uses %d", n*size,
				use.GetDiskBytes(), use.GetUsedBytes())
		}
		for i, ref := range refs {
			checkNumbered(t, i, harness.Get(t, ref))
		}
		for i := range refs { // as an argument, which a worker reads; its result needs room again
			checkNumbered(t, i, harness.Get(t, work.EchoRefs(ctx, refs[i])))
		}
		var results []mobula.Ref[[]byte]
		for range n {
			results = append(results, work.MakeRemote(ctx, size))
		}
		for _, ref := range results {
			if got := len(harness.Get(t, ref)); got != size {
				t.Errorf("a result has %d bytes", got)
			}
		}
		for _, ref := range append(refs, results...) {
			ref.Release()
		}
		harness.CheckEmpty(t, harness.Embedded(t), gc)
		if left := harness.Status(t, harness.Embedded(t)).GetNode().GetStore().GetDiskBytes(); left > 0 {
			t.Errorf("%d bytes are left on disk", left)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
			t.Errorf("files with names: %v, %v", files, err)
		}
	})
}

func TestAPutThatFitsNowhereFailsInSecondsAndSaysWhoHoldsWhat(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		const store, disk, size = 32 * mib, 16 * mib, 4 * mib
		ctx := harness.Open(t, mobula.WithStoreBytes(store), mobula.WithSpillDir(t.TempDir()),
			mobula.WithSpillBytes(disk))
		var refs []mobula.Ref[[]byte]
		var err error
		var began time.Time
		for err == nil && len(refs) <= (store+disk)/size {
			var ref mobula.Ref[[]byte]
			began = time.Now()
			ref, err = mobula.Put(ctx, numbered(len(refs), size))
			refs = append(refs, ref)
		}
		if err == nil {
			t.Fatalf("%d values of %d bytes fit into %d", len(refs), size, store+disk)
		}
		// A put that others may yet make room for waits so long.
		if took := time.Since(began); took >= objectstore.DefaultWaitMax {
			t.Errorf("it took %v", took)
		}
		said := harness.Kind(t, err, mobula.OutOfDisk).Error()
		for _, want := range []string{
			"capacity 32.0 MiB", "exceed the limit of 16.0 MiB", "session 1: holds 28.0 MiB", "spill_linux_test.go:",
		} {
			if !strings.Contains(said, want) {
				t.Errorf("the error does not say %q:\n%s", want, said)
			}
		}
		for i, ref := range refs[:len(refs)-1] {
			checkNumbered(t, i, harness.Get(t, ref))
		}
	})
}

func TestADamagedDiskLosesAValueAndSaysSo(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		const store, size, n = 64 * mib, 8 * mib, 16
		dir := t.TempDir()
		ctx := harness.Open(t, mobula.WithStoreBytes(store), mobula.WithSpillDir(dir))
		var refs []mobula.Ref[[]byte]
		for i := range n {
			ref, err := mobula.Put(ctx, numbered(i, size))
			if err != nil {
				t.Fatal(err)
			}
			refs = append(refs, ref)
		}
		var files []string
		wait.Until(t, "no spill file is being written", func() bool { // The node spills ahead of the need.
			node := harness.Status(t, harness.Embedded(t)).GetNode()
			files = openFiles(t, node.GetRecord().GetPid(), dir)
			return node.GetStore().GetDiskBytes()/size == uint64(len(files))
		})
		damaged := len(files)
		if damaged == 0 {
			t.Fatal("nothing lies on disk")
		}
		for _, file := range files {
			damage(t, file)
		}
		lost := 0
		for i, ref := range refs {
			b, err := ref.Get(ctx)
			if err != nil {
				_ = harness.Kind(t, err, mobula.ObjectLost)
				harness.Fails(t, work.EchoRefs(ctx, ref), mobula.ObjectLost)
				lost++
				continue
			}
			checkNumbered(t, i, b)
		}
		if lost != damaged {
			t.Errorf("%d values are lost of %d that are damaged", lost, damaged)
		}
	})
}

// openFiles returns paths to the files without a name that a process has open in a directory.
func openFiles(t *testing.T, pid int32, dir string) []string {
	t.Helper()
	descriptors, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(descriptors, func(fd string) bool {
		to, err := os.Readlink(fd)
		return err != nil || !strings.HasPrefix(to, dir)
	})
}

// damage changes one byte of a file.
func damage(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xff}, 5000); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}
