package artifact

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

// writeWithFixedTime writes a file in place, and gives it the same time of modification at each call.
func writeWithFixedTime(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(path, time.Time{}, time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
}

func TestAProgramThatChangesInPlaceGetsANewHash(t *testing.T) {
	t.Parallel()
	c, path := New(Config{NodeDir: t.TempDir()}), filepath.Join(t.TempDir(), "program")
	for _, content := range []string{"one", "one", "two", "two", "one", "one more", ""} {
		writeWithFixedTime(t, path, content)
		want := sha256.Sum256([]byte(content))
		if got, err := c.HashProgram(path); err != nil || !bytes.Equal(got, want[:]) {
			t.Fatalf("the hash of %q is %x with the error %v, want %x", content, got, err, want)
		}
	}
}

func TestOnlyTheLastFilesAreNotHashedAgain(t *testing.T) {
	t.Parallel()
	c, dir := New(Config{NodeDir: t.TempDir()}), t.TempDir()
	hash := func(n int) []byte {
		t.Helper()
		path := filepath.Join(dir, strconv.Itoa(n))
		writeWithFixedTime(t, path, "program")
		got, err := c.HashProgram(path)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	for n := range hashesKept + 1 {
		hash(n)
	}
	var marker [sha256.Size]byte // Only the cache can return it.
	for i := range c.hashes.files {
		c.hashes.files[i].hash = marker
	}
	for n := hashesKept; n >= 0; n-- {
		if remembered := bytes.Equal(hash(n), marker[:]); remembered != (n > 0) {
			t.Errorf("the hash of file %d is remembered: %t", n, remembered)
		}
	}
}
