// Package textfile decodes the small text files that users write, including those saved by editors and shells on
// Windows.
package textfile

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Decode returns the text of a file, with "\n" between its lines. The file is in UTF-8, or in the encoding that its
// byte order mark names.
func Decode(content []byte) string {
	text := strings.TrimPrefix(string(content), "\ufeff")
	switch {
	case strings.HasPrefix(text, "\xff\xfe"):
		text = fromUTF16(content[2:], binary.LittleEndian)
	case strings.HasPrefix(text, "\xfe\xff"):
		text = fromUTF16(content[2:], binary.BigEndian)
	}
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
}

func fromUTF16(content []byte, order binary.ByteOrder) string {
	units := make([]uint16, len(content)/2)
	for i := range units {
		units[i] = order.Uint16(content[2*i:])
	}
	return string(utf16.Decode(units))
}
