package serve

import (
	"bytes"
	"fmt"
	"testing"
)

const whole = "\x03\x00\x00\x00\x07200\na\nbbody"

func TestAPartIsTakenApart(t *testing.T) {
	t.Parallel()
	want := part{status: 200, headers: []string{"a", "b"}, body: []byte("body"), last: true}
	if got, err := decodePart([]byte(whole)); fmt.Sprintf("%#v", got) != fmt.Sprintf("%#v", want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzDecodePart(f *testing.F) {
	for _, seed := range []string{
		whole, "", "\x00more", "\x01\xff\xff\xff\xff", "\x01\x00\x00\x00\x05200\na", "\x01\x00\x00\x00\x017",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := decodePart(b)
		if err == nil && (len(p.headers)%2 != 0 || !bytes.HasSuffix(b, p.body) || p.status != 0 && p.status < 100) {
			t.Errorf("%q gives %+v", b, p)
		}
	})
}
