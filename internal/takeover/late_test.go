package takeover

import (
	"bytes"
	"debug/macho"
	"encoding/binary"
	"testing"
)

func TestInitFunctionsAreFoundInAnExecutableForMacOS(t *testing.T) {
	t.Parallel()
	const names, at = "main.init.0\x00main.init.1\x00", 32 + 80
	section := macho.Section64{Offset: at, Size: 48 + uint64(len(names))}
	copy(section.Name[:], "__gopclntab")
	var file bytes.Buffer
	for _, part := range []any{
		[8]uint32{macho.Magic64}, section, [6]uint64{4: 48, 5: section.Size}, []byte(names + "main.init.9\x00"),
	} {
		if err := binary.Write(&file, binary.LittleEndian, part); err != nil {
			t.Fatal(err)
		}
	}
	if r := bytes.NewReader(file.Bytes()); !numberedAbove(r, "main.init.", 0) || numberedAbove(r, "main.init.", 1) {
		t.Error("want init.1 to be the last function of the section")
	}
}
