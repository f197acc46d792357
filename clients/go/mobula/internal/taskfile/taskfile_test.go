package taskfile

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
)

var languages = []string{"Go", "Python", "TypeScript"}

func sample(t testing.TB, language string) []byte {
	t.Helper()
	data, err := os.ReadFile("../../../../../tests/vectors/saved-tasks/" + strings.ToLower(language) + "-1.task")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestEveryTruncationAndChangedByteIsRefused(t *testing.T) {
	t.Parallel()
	for _, language := range languages {
		data := sample(t, language)
		if saved, err := decode(data); err != nil || saved.Language != language {
			t.Fatalf("the sample of %s has %+v, %v", language, saved, err)
		}
		for i := range data {
			if _, err := decode(data[:i]); err == nil || !strings.Contains(err.Error(), "truncated") {
				t.Fatalf("the first %d bytes give %v", i, err)
			}
			changed := bytes.Clone(data)
			changed[i]++
			if _, err := decode(changed); err == nil {
				t.Fatalf("a change of byte %d was accepted", i)
			}
		}
	}
}

func TestConcurrentWorkersKeepTheLimitOfFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var workers sync.WaitGroup
	for i := range 2 * filesMax {
		workers.Go(func() {
			task := &Task{ID: fmt.Sprintf("%032x", i), Job: "job", Values: []codec.Encoded{{}}}
			path, err := Write(dir, task)
			if err != nil && strings.Contains(err.Error(), "already has 16 files") {
				return
			}
			if saved, err := Read(path); err != nil || saved.ID != task.ID {
				t.Errorf("the file of task %s has %+v, %v", task.ID, saved, err)
			}
		})
	}
	workers.Wait()
	if files, err := os.ReadDir(dir); len(files) != filesMax {
		t.Errorf("there are %d files (%v), want %d", len(files), err, filesMax)
	}
}

func TestLargeTaskIsNotSaved(t *testing.T) {
	t.Parallel()
	task, value := new(Task), codec.Encoded{Meta: make([]byte, 1<<20)}
	for range 256 {
		task.Values = append(task.Values, value)
	}
	if _, err := Write(t.TempDir(), task); err == nil || !strings.Contains(err.Error(), "256 MiB") {
		t.Errorf("Write = %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	for _, language := range languages {
		f.Add(sample(f, language))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		// Without a valid checksum, no input would reach the body's decoder.
		if data = bytes.Clone(data); len(data) >= bodyAt {
			copy(data[checksumAt:], checksum(data[:checksumAt], data[bodyAt:]))
		}
		first, err := decode(data)
		if err != nil {
			return
		}
		first.ID = ""
		start, body, err := encode(first)
		if err != nil {
			t.Fatal(err)
		}
		second, err := decode(bytes.Join(append([][]byte{start, checksum(start, body...)}, body...), nil))
		if err != nil || !reflect.DeepEqual(first.Values, second.Values) {
			t.Fatalf("%+v was written, and %+v was read: %v", first, second, err)
		}
	})
}
