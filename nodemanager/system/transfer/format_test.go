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
			op:     askRange,
			key:    Key{Kind: KindObject, ID: [20]byte{19: 9}},
			offset: 4 << 20, length: 1,
			size: 4<<20 + 1,
		},
		{op: askRange, key: object(1), number: 7, fetch: 3},
		{op: cancelRequest, key: object(0), number: 7},
	} {
		f.Add(r.appendTo(nil))
	}
	f.Add(bytes.Repeat([]byte{0xff}, RequestBytes))
	f.Add(append([]byte{2, 1}, bytes.Repeat([]byte{0x7f}, RequestBytes)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		var b [RequestBytes]byte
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
		if again := r.appendTo(nil); !bytes.Equal(again, b[:]) {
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
		a, err := decodeAnswer(&b)
		if err != nil {
			if !errors.Is(err, errMalformed) {
				t.Errorf("%x: %v", b, err)
			}
			return
		}
		if a.status != statusOK {
			a.reason = strings.Repeat("x", a.length)
		}
		again := a.appendTo(nil)
		if !bytes.Equal(again[:answerBytes], b[:]) || len(again) != answerBytes+len(a.reason) {
			t.Errorf("%x became %x", b, again)
		}
	})
}

func TestLongReasonsAreCut(t *testing.T) {
	t.Parallel()
	b := answer{status: statusFailed, reason: strings.Repeat("ü", reasonMax)}.appendTo(nil)
	a, err := decodeAnswer((*[answerBytes]byte)(b))
	if err != nil || a.status != statusFailed || a.length != reasonMax || len(b) != answerBytes+a.length {
		t.Errorf("%d bytes of %d: %v", a.length, len(b), err)
	}
}
