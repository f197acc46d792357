package raynode

import (
	"strings"
	"testing"
)

func TestDialRefusesAListOfAddresses(t *testing.T) {
	t.Parallel()
	if _, err := Dial(t.Context(), t.TempDir()+","+t.TempDir(), ""); err == nil ||
		!strings.Contains(err.Error(), "list of addresses") {
		t.Errorf("Dial returned %v", err)
	}
}
