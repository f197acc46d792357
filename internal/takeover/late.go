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

// An init function that takes the process over never returns, so what is initialised after it is missing in workers. The go command gives files
// to the compiler in the order of their names, and those with cgo last; mobula-gen names its files so that they are the last, and puts the
// takeover of tests into the external test package, which comes after the tested one. Two things are left to find out here, from the names of
// functions in the executable, where the compiler calls those of a package init.0, init.1 and so on.

// caller is the stack of the last call of Take.
var caller atomic.Pointer[callers]

type callers [16]uintptr

// here returns who calls the caller of this function.
func here() *callers {
	var pcs callers
	runtime.Callers(3, pcs[:])
	return &pcs
}

// init returns the init function among the callers: its file, the beginning of its name up to the number, and that; false if there is none.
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

// Late returns the file of the init function that called Take last if other init functions of its package come after it: files that were added
// since it was generated, or named on the command line in another order. It returns "" if there are none, or if that cannot be told.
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

// Earlier reports whether the init function that called Take last was written by a mobula-gen that knew no names behind all others.
func Earlier() bool {
	pcs := caller.Load()
	if pcs == nil {
		return false
	}
	file, _, _, _ := pcs.init()
	name := path.Base(file)
	return name == "mobula_main_gen.go" || name == "mobula_main_gen_test.go"
}

// TestsFollow reports whether the caller is an init function of a program's package in its test binary, and that has an external test package with
// init functions: the takeover of the tests is among them, and comes when all tests have been initialised.
func TestsFollow(executable io.ReaderAt) bool {
	_, prefix, _, ok := here().init()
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
		kept = copy(buf, buf[len(buf)-len(want)-digitsMax:]) // a name may lie across the end
	}
}

// functionTable returns the section of an ELF or Mach-O file of 64 bits in which the Go linker puts the names of functions; nothing if there is none.
// Package debug/elf would do it too, and add a megabyte to every program.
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
	at, size, count, names := le.Uint64(head[0x28:]), le.Uint16(head[0x3a:]), le.Uint16(head[0x3c:]), le.Uint16(head[0x3e:])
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
		if n, _ := executable.ReadAt(text[:], offset+int64(name)); strings.HasPrefix(string(text[:n]), ".gopclntab\x00") {
			return functionNames(executable, from, length)
		}
	}
	return none
}

// machOFunctionTable finds the section's header by its name, among the load commands at the start of the file.
func machOFunctionTable(executable io.ReaderAt) *io.SectionReader {
	commands := make([]byte, 32<<10)
	n, _ := executable.ReadAt(commands, 0) // What could be read is searched.
	at := bytes.Index(commands[:n], []byte("__gopclntab\x00"))
	if at < 0 || at+52 > n {
		return io.NewSectionReader(executable, 0, 0)
	}
	length, from := binary.LittleEndian.Uint64(commands[at+40:]), binary.LittleEndian.Uint32(commands[at+48:])
	return functionNames(executable, int64(from), int64(length))
}

// functionNames narrows the section to the names. It begins with a header that says where they are.
func functionNames(executable io.ReaderAt, from, length int64) *io.SectionReader {
	var h [48]byte
	if _, err := executable.ReadAt(h[:], from); err != nil {
		return io.NewSectionReader(executable, 0, 0)
	}
	if first, end := binary.LittleEndian.Uint64(h[32:]), binary.LittleEndian.Uint64(h[40:]); first < end && end <= uint64(length) {
		from, length = from+int64(first), int64(end-first)
	}
	return io.NewSectionReader(executable, from, length)
}
