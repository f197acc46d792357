package kernel

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// MustEncode encodes a message that the node has built.
func MustEncode(m interface{ MarshalVT() ([]byte, error) }) []byte {
	encoded, err := m.MarshalVT()
	if err != nil {
		panic("invariant: encode a message: " + err.Error())
	}
	return encoded
}

// AppendToSpec returns a copy of a spec with m appended. In protobuf, that replaces singular fields and extends
// repeated fields.
func AppendToSpec(spec []byte, m *mobulav1.Submit) []byte { return slices.Concat(spec, MustEncode(m)) }
