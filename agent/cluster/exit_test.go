package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/internal/id"
)

func FuzzOnlyTheIssuedExitTokenIsAccepted(f *testing.F) {
	var own *authority.Authority
	var issued string
	for range 2 { // The first token belongs to another cluster.
		var err error
		if own, err = authority.New(time.Now()); err != nil {
			f.Fatal(err)
		}
		if issued, err = newExitToken(own, id.Node{7}, 3); err != nil {
			f.Fatal(err)
		}
		f.Add(issued)
	}
	for i := range len(issued) {
		f.Add(issued[:i] + "f" + issued[i+1:])
	}
	f.Add(issued[:len(issued)-1])
	f.Fuzz(func(t *testing.T, token string) {
		ref, err := readExitToken(own, strings.NewReader(token))
		if (err == nil) != strings.HasPrefix(strings.ToLower(token), issued) ||
			err == nil && (ref.GetEpoch() != 3 || ref.GetNodeId()[0] != 7) {
			t.Errorf("%q: %v, %v", token, ref, err)
		}
	})
}
