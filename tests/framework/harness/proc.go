package harness

import (
	"cmp"
	"os"
)

// Proc returns where tests read /proc. tests/compat/portable/without_linux.py hides the usual place from Mobula.
func Proc() string { return cmp.Or(os.Getenv("MOBULA_TEST_PROC"), "/proc") }
