package codedigest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

// Program returns the digests of a Go executable in the ELF format. They can be compared only with those of the same
// main package.
//
// A hash of the whole file would not do, because the file contains the folder and the commit of its build. The first
// digest covers the names and sizes of the functions. The second covers the instructions, constants and types. Those
// contain addresses, which a longer folder name may move, so its method includes the addresses.
func Program(file io.ReaderAt) string {
	elf := readSections(file)
	table := elf.content(".gopclntab")
	// The build information begins with the main package, and lies between two binary marks. The constants have a copy
	// of it.
	_, info, _ := bytes.Cut(elf.content(".go.buildinfo"), []byte("\xe6path\t"))
	if len(table) < 72 || len(info) == 0 {
		return ""
	}
	// The table's header has the number of functions, and the offsets of its parts.
	count, names, namesEnd, entries := number(table, 8), number(table, 32), number(table, 40), number(table, 64)
	if size := uint64(len(table)); names > namesEnd || namesEnd > size || entries > size || count > (size-entries)/8 {
		return ""
	}
	mainPackage, _, _ := bytes.Cut(info, []byte("\n"))
	info, _, _ = bytes.Cut(info, []byte("\xf9"))
	before, after, _ := bytes.Cut(elf.content(".rodata"), info)
	layout := fmt.Append(nil, len(info), elf.address(".text"), elf.address(".rodata"), elf.address(".noptrdata"),
		elf.address(".bss"))
	// Since Go 1.27, the types are not among the constants. They follow the table, which has the names of the folders.
	if types := elf.address(".go.type"); types != 0 {
		layout = fmt.Append(layout, " ", types)
	}
	return fmt.Sprintf("functions-%s:%s instructions-%s:%s",
		sum(elf.machine, mainPackage), sum(table[names:namesEnd], table[entries:entries+8*count]),
		sum(elf.machine, mainPackage, layout), sum(elf.content(".text"), before, after, elf.content(".go.type")))
}

// sections reads a little-endian ELF file of 64 bits. Package debug/elf would add a megabyte to every program.
type sections struct {
	file                    io.ReaderAt
	machine, headers, names []byte
}

const headerBytes = 64

func readSections(file io.ReaderAt) *sections {
	s := &sections{file: file}
	head := s.read(0, headerBytes)
	if !bytes.HasPrefix(head, []byte("\x7fELF\x02\x01")) {
		return s
	}
	s.machine, s.headers = head[0x12:0x14],
		s.read(number(head, 0x28), headerBytes*uint64(binary.LittleEndian.Uint16(head[0x3c:])))
	if at := headerBytes * int(binary.LittleEndian.Uint16(head[0x3e:])); at < len(s.headers) {
		s.names = s.read(number(s.headers, at+0x18), number(s.headers, at+0x20))
	}
	return s
}

// header returns the header of a section. That of a missing section is all zeros.
func (s *sections) header(name string) []byte {
	for h := s.headers; len(h) > 0; h = h[headerBytes:] {
		if at := uint64(binary.LittleEndian.Uint32(h)); at < uint64(len(s.names)) &&
			bytes.HasPrefix(s.names[at:], []byte(name+"\x00")) {
			return h
		}
	}
	return make([]byte, headerBytes)
}

func (s *sections) address(name string) uint64 { return number(s.header(name), 0x10) }

func (s *sections) content(name string) []byte {
	h := s.header(name)
	return s.read(number(h, 0x18), number(h, 0x20))
}

func (s *sections) read(offset, size uint64) []byte {
	if size > bytesMax {
		return nil
	}
	data := make([]byte, size)
	if n, _ := s.file.ReadAt(data, int64(offset)); n < len(data) {
		return nil
	}
	return data
}

func number(data []byte, at int) uint64 { return binary.LittleEndian.Uint64(data[at:]) }
