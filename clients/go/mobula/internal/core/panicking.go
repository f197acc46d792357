package core

import (
	"fmt"
	"runtime"
	"strings"
)

// DescribePanic says where the calling goroutine has panicked, if the caller is a deferred function that runs because
// of that panic. Otherwise it returns "". It reads the stack, because recover would stop the panic. The panic's value
// is therefore not known.
func DescribePanic() string {
	var callers [32]uintptr
	frames, panicking := runtime.CallersFrames(callers[:runtime.Callers(1, callers[:])]), false
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if panicking && !strings.HasPrefix(f.Function, "runtime.") &&
			!strings.HasPrefix(f.Function, "internal/runtime/") {
			return fmt.Sprintf("the driver panicked at %s:%d", f.File, f.Line)
		}
		panicking = panicking || f.Function == "runtime.gopanic"
	}
	return ""
}
