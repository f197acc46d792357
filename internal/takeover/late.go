package takeover

import (
	"bytes"
	"encoding/binary"
	"io"
	"path"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/mobula-dev/mobula/internal/platform"
)

// An init function that takes over the process never returns, so workers lack everything that is initialised after it.
// The go command passes files to the compiler sorted by name, with cgo files last. mobula-gen names its files so that
// they sort last. It puts the takeover of tests into the external test package, which is initialised after the package
// under test.
//
// Late and TestsFollow check the actual order at run time. They read the function names in the executable, where the
// init functions of a package are called init.0, init.1 and so on.

// caller is the stack of the last call of Take.
var caller atomic.Pointer[callers]

type callers [16]uintptr

// callerStack returns the stack above the function that calls it.
func callerStack() *callers {
	var pcs callers
	runtime.Callers(3, pcs[:])
	return &pcs
}

// init finds the init function on the stack. It returns the function's file, its name without the final number, and
// that number. ok is false if the stack has no init function.
func (c *callers) init() (file, prefix string, number int, ok bool) {
	frames := runtime.CallersFrames(c[:])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		const mark = ".init."
		i := strings.LastIndex(frame.Function, mark) + len(mark)
		if i < len(mark) {
			continue
		}
		if number, err := strconv.Atoi(frame.Function[i:]); err == nil {
			return frame.File, frame.Function[:i], number, true
		}
	}
	return "", "", 0, false
}

// Late returns the file of the init function that last called Take, if other init functions of its package run after
// it. That happens if files were added after generation, or were listed in another order on the command line. Late
// returns "" if no init function follows, or if the order is unknown.
func Late(executable io.ReaderAt) string {
	pcs := caller.Load()
	if pcs == nil {
		return ""
	}
	file, prefix, number, ok := pcs.init()
	if !ok || !numberedAbove(executable, prefix, number) {
		return ""
	}
	return file
}

// Earlier reports whether the init function that last called Take was written by an older mobula-gen, whose file names
// did not sort last.
func Earlier() bool {
	pcs := caller.Load()
	if pcs == nil {
		return false
	}
	file, _, _, _ := pcs.init()
	name := path.Base(file)
	return name == "mobula_main_gen.go" || name == "mobula_main_gen_test.go"
}

// TestsFollow reports whether the caller is an init function in a test binary, and its package has an external test
// package with init functions. One of those functions then performs the takeover, after all tests have been
// initialised.
func TestsFollow(executable io.ReaderAt) bool {
	_, prefix, _, ok := callerStack().init()
	pkg := strings.TrimSuffix(prefix, ".init.")
	return ok && pkg != "main" && numberedAbove(executable, pkg+"_test.init.", -1)
}

// numberedAbove reports whether an executable has a function whose name is prefix and a number above the given one.
func numberedAbove(executable io.ReaderAt, prefix string, number int) bool {
	const digitsMax = 20
	want := []byte(prefix)
	table := functionTable(executable)
	buf, kept := make([]byte, 256<<10), 0
	for {
		n, err := io.ReadFull(table, buf[kept:])
		data := buf[:kept+n]
		for i := bytes.Index(data, want); i >= 0; i = bytes.Index(data, want) {
			data = data[i+len(want):]
			digits, _, whole := bytes.Cut(data[:min(len(data), digitsMax)], []byte{0})
			if k, err := strconv.Atoi(string(digits)); whole && err == nil && k > number {
				return true
			}
		}
		if err != nil {
			return false
		}
		kept = copy(buf, buf[len(buf)-len(want)-digitsMax:]) // A name may span two reads.
	}
}

// functionTable returns the part of a 64-bit ELF or Mach-O file in which the Go linker stores function names. If there
// is no such part, the reader is empty. It avoids debug/elf, which would add a megabyte to every program.
func functionTable(executable io.ReaderAt) *io.SectionReader {
	none := io.NewSectionReader(executable, 0, 0)
	var head [64]byte
	_, err := executable.ReadAt(head[:], 0)
	if bytes.HasPrefix(head[:], []byte(platform.MachO)) {
		return machOFunctionTable(executable)
	}
	if err != nil || !bytes.HasPrefix(head[:], []byte("\x7fELF\x02\x01")) {
		return none
	}
	le := binary.LittleEndian
	at, size, count, names := le.Uint64(head[0x28:]), le.Uint16(head[0x3a:]), le.Uint16(head[0x3c:]),
		le.Uint16(head[0x3e:])
	sections := make([]byte, int(size)*int(count))
	if _, err := executable.ReadAt(sections, int64(at)); err != nil || size < 64 || names >= count {
		return none
	}
	section := func(i uint16) (name uint32, offset, length int64) {
		s := sections[int(size)*int(i):]
		return le.Uint32(s), int64(le.Uint64(s[0x18:])), int64(le.Uint64(s[0x20:]))
	}
	_, offset, _ := section(names)
	for i := range count {
		name, from, length := section(i)
		var text [16]byte
		if n, _ := executable.ReadAt(text[:], offset+int64(name)); strings.HasPrefix(string(text[:n]),
			".gopclntab\x00") {
			return functionNames(executable, from, length)
		}
	}
	return none
}

// machOFunctionTable finds the section's header by its name, among the load commands at the start of the file.
func machOFunctionTable(executable io.ReaderAt) *io.SectionReader {
	commands := make([]byte, 32<<10)
	n, _ := executable.ReadAt(commands, 0) // After an error, the bytes that were read are still searched.
	at := bytes.Index(commands[:n], []byte("__gopclntab\x00"))
	if at < 0 || at+52 > n {
		return io.NewSectionReader(executable, 0, 0)
	}
	length, from := binary.LittleEndian.Uint64(commands[at+40:]), binary.LittleEndian.Uint32(commands[at+48:])
	return functionNames(executable, int64(from), int64(length))
}

// functionNames returns the part of the section that holds the names. The section's header has their offsets.
func functionNames(executable io.ReaderAt, from, length int64) *io.SectionReader {
	var h [48]byte
	if _, err := executable.ReadAt(h[:], from); err != nil {
		return io.NewSectionReader(executable, 0, 0)
	}
	if first, end := binary.LittleEndian.Uint64(h[32:]), binary.LittleEndian.Uint64(h[40:]); first < end &&
		end <= uint64(length) {
		from, length = from+int64(first), int64(end-first)
	}
	return io.NewSectionReader(executable, from, length)
}
