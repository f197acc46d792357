package stacks

import (
	"runtime"
	"slices"
	"strings"
)

// dumpBytesMax limits the text of all goroutines.
const dumpBytesMax = 4 << 20

// Goroutine is one goroutine of a dump.
type Goroutine struct {
	// Name has its number and its state, such as "goroutine 7 [sleep]".
	Name string
	// Calls are its frames, outermost first.
	Calls []Call
}

// Call is one frame of a goroutine.
type Call struct {
	Function string
	// Args are the words of the arguments, as the runtime prints them.
	Args string
	// Location is "file:line".
	Location string
}

// Dump returns the stacks of all goroutines as text, and whether the text was cut. It stops all goroutines meanwhile.
func Dump() (text string, truncated bool) {
	buf := make([]byte, min(dumpBytesMax, (16+4*runtime.NumGoroutine())<<10))
	n := runtime.Stack(buf, true)
	if n == len(buf) && n < dumpBytesMax {
		buf = make([]byte, dumpBytesMax)
		n = runtime.Stack(buf, true)
	}
	return string(buf[:n]), n == len(buf)
}

// ParseGoroutines parses the text of Dump. It skips what it does not understand.
func ParseGoroutines(text string) []Goroutine {
	var all []Goroutine
	for block := range strings.SplitSeq(text, "\n\n") {
		lines := strings.Split(block, "\n")
		g := Goroutine{Name: strings.TrimSuffix(lines[0], ":")}
		for i := 1; i < len(lines) && !strings.HasPrefix(lines[i], "created by "); i++ {
			open := strings.LastIndexByte(lines[i], '(')
			switch {
			case strings.HasPrefix(lines[i], "..."): // The runtime has left out the middle of a deep stack.
				g.Calls = append(g.Calls, Call{Function: "..."})
			case open > 0 && i+1 < len(lines) && strings.HasPrefix(lines[i+1], "\t"):
				location, _, _ := strings.Cut(lines[i+1][1:], " +0x")
				g.Calls = append(g.Calls, Call{
					Function: lines[i][:open], Args: strings.TrimSuffix(lines[i][open+1:], ")"), Location: location,
				})
				i++
			}
		}
		if slices.Reverse(g.Calls); len(g.Calls) > 0 {
			all = append(all, g)
		}
	}
	return all
}

// String formats the call as a frame of a Thread.
func (c Call) String() string {
	if c.Location == "" {
		return c.Function
	}
	return c.Function[strings.LastIndexByte(c.Function, '/')+1:] + " (" + c.Location + ")"
}
