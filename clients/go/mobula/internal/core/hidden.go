package core

import (
	"errors"
	"sync"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/internal/takeover"
)

// encode appends a value of the user's. What unexported fields hold fails it, but for programs whose files are of an
// earlier mobula-gen: it did not ask whether such fields may stay behind, so they do, with a warning.
func encode[T any](e *codec.Encoder, v T) error {
	err := codec.Encode(e, v)
	if err == nil || !errors.Is(err, codec.ErrHidden) || !earlier() {
		return err
	}
	warnHidden.Do(func() {
		Warn(err.Error() + ". It is not sent, because this program's generated files are from an earlier version: " +
			"run go generate, which names all such fields")
	})
	e.ExportedOnly(true)
	defer e.ExportedOnly(false)
	return codec.Encode(e, v)
}

var earlier = sync.OnceValue(takeover.Earlier)

// warnHidden warns of the first field that stays behind: go generate names all of them.
var warnHidden sync.Once
