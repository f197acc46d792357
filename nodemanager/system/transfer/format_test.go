package transfer

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

func FuzzRequest(f *testing.F) {
	for _, r := range []request{
		{op: askSize, key: Key{Kind: KindExecutable, ID: [20]byte{1}}},
		{
			op:        askRange,
			key:       Key{Kind: KindObject, ID: [20]byte{19: 9}},
			byteRange: byteRange{offset: 4 << 20, length: 1},
			size:      4<<20 + 1,
		},
		{op: askRange, key: object(1)},
	} {
		var b [requestBytes]byte
		r.encode(&b)
		f.Add(b[:])
	}
	f.Add(bytes.Repeat([]byte{0xff}, requestBytes))
	f.Add(append([]byte{2, 1}, bytes.Repeat([]byte{0x7f}, requestBytes)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		var b, again [requestBytes]byte
		copy(b[:], data)
		r, err := decodeRequest(&b)
		if err != nil {
			if !errors.Is(err, errMalformed) {
				t.Errorf("%x: %v", b, err)
			}
			return
		}
		if r.offset < 0 || r.length < 0 || r.length > rangeMax || r.offset+r.length > r.size || r.size > sizeMax {
			t.Errorf("%x: a range out of bounds: %+v", b, r)
		}
		if r.encode(&again); again != b {
			t.Errorf("%x became %x", b, again)
		}
	})
}

func FuzzAnswer(f *testing.F) {
	f.Add(answer{status: statusOK, size: 12}.appendTo(nil))
	f.Add(answer{status: statusFailed, reason: "no"}.appendTo(nil))
	f.Add(bytes.Repeat([]byte{0xff}, answerBytes))
	f.Fuzz(func(t *testing.T, data []byte) {
		var b [answerBytes]byte
		copy(b[:], data)
		a, n, err := decodeAnswer(&b)
		if err != nil {
			if !errors.Is(err, errMalformed) {
				t.Errorf("%x: %v", b, err)
			}
			return
		}
		a.reason = strings.Repeat("x", n)
		if again := a.appendTo(nil); !bytes.Equal(again[:answerBytes], b[:]) || len(again) != answerBytes+n {
			t.Errorf("%x became %x", b, again)
		}
	})
}

func TestLongReasonsAreCut(t *testing.T) {
	t.Parallel()
	b := answer{status: statusFailed, reason: strings.Repeat("ü", reasonMax)}.appendTo(nil)
	a, n, err := decodeAnswer((*[answerBytes]byte)(b))
	if err != nil || a.status != statusFailed || n != reasonMax || len(b) != answerBytes+n {
		t.Errorf("%d bytes of %d: %v", n, len(b), err)
	}
}
