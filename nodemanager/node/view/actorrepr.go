package view

import (
	"strings"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

const (
	// DescribeActor is the method of the StateCall by which a worker reports the text that its actor gives itself.
	DescribeActor = "DescribeActor"
	reprBytesMax  = 1024
)

// SetActorRepr keeps the start of that text for listings. It ignores a session that is not a worker's.
func SetActorRepr(s *kernel.Session, text []byte) {
	if s.Worker != nil {
		s.Worker.ActorRepr = strings.ToValidUTF8(string(text[:min(len(text), reprBytesMax)]), "")
	}
}
