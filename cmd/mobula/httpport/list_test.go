package httpport

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAListOfAddressesIsRefusedButADirectoryMayHaveAComma(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a,b")
	if _, _, err := Find(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "list of addresses") {
		t.Errorf("a list: %v", err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Find(t.Context(), "unix:"+dir); err == nil || strings.Contains(err.Error(), "list of addresses") {
		t.Errorf("a directory: %v", err)
	}
}
