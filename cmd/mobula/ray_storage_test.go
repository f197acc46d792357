package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The second head has another home, temporary directory and port, as the next pod of a head has.
func TestRayHeadKeepsItsStateInTheStorageDirectory(t *testing.T) {
	t.Parallel()
	storage := "RAY_gcs_storage_path=" + newRayMachine(t).home
	first, second := newRayMachine(t, rayTestToken, storage), newRayMachine(t, rayTestToken, storage)
	_, banner := first.startHead()
	dir := submatch(t, dirInBanner, banner)
	first.must("job", "submit", "--submission-id=kept", "--", "true")
	second.refuses(exitFailed, "another head is using "+dir, smallRayNode("start", "--head", "--port=0", "--block")...)
	first.must("stop")

	logs, err := os.Readlink(filepath.Join(dir, "logs"))
	if err != nil || !strings.HasPrefix(logs, first.home) {
		t.Fatalf("the logs are in %q (%v), want them in the temporary directory", logs, err)
	}
	if err := os.RemoveAll(filepath.Dir(logs)); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o770); err != nil { // Kubernetes does this for a pod with an fsGroup.
		t.Fatal(err)
	}
	address, _ := second.startHead()
	if got := second.must("job", "status", "kept"); !strings.Contains(got, "succeeded") {
		t.Errorf("the first head's job: %s", got)
	}
	first.must(smallRayNode("start", "--address", address)...)
	if got := second.countNodes(); got != 2 {
		t.Errorf("%d nodes are alive, want the head and its member", got)
	}
}

func TestRayHeadReplacesItsTokenAndAuthorityAndKeepsItsState(t *testing.T) {
	t.Parallel()
	old := newRayMachine(t, rayTestToken, "RAY_gcs_storage_path="+newRayMachine(t).home)
	_, banner := old.startHead()
	old.must("job", "submit", "--submission-id=kept", "--", "true")
	old.must("stop")
	path := filepath.Join(submatch(t, dirInBanner, banner), "authority")
	before, err := os.ReadFile(path)
	if err := errors.Join(err, os.Remove(path)); err != nil {
		t.Fatal(err)
	}

	renewed := old.with(rayTestToken + "-new")
	address, _ := renewed.startHead()
	if after, err := os.ReadFile(path); err != nil || bytes.Equal(before, after) {
		t.Errorf("the head has no new authority: %v", err)
	}
	if got := renewed.must("job", "status", "kept"); !strings.Contains(got, "succeeded") {
		t.Errorf("the first head's job: %s", got)
	}
	join := smallRayNode("start", "--address", address)
	old.refuses(exitFailed, "the head has a different secret", join...)
	renewed.must(join...)
}
