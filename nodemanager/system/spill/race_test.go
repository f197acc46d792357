package spill

import (
	"bytes"
	"errors"
	"os"
	"sync"
	"testing"

	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// The node punches holes into a file on another goroutine, while the store may close that file. The next file gets the
// same descriptor number, and must stay intact.
func TestPunchOfAClosedFileLeavesOthersAlone(t *testing.T) {
	t.Parallel()
	rounds := long.Size(400, 5000)
	dir, block := At(t.TempDir()), segment.Block{Size: 4096}
	source, parts := bytes.NewReader(bytes.Repeat([]byte{7}, 4096)), []Part{{From: block, To: block}}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for round := 0; round < rounds && !t.Failed(); round++ {
				old, _, err := dir.Write(source, 4096, parts)
				if err != nil {
					t.Error(err)
					return
				}
				began, punched := make(chan struct{}), make(chan error, 1)
				go func() { close(began); punched <- old.Punch([]segment.Block{block}) }()
				<-began
				_ = old.Close()
				next, sums, err := dir.Write(source, 4096, parts)
				if err := <-punched; err != nil && !errors.Is(err, os.ErrClosed) {
					t.Errorf("round %d: Punch used the number of a closed file: %v", round, err)
				}
				if err != nil {
					t.Error(err)
					return
				}
				if intact, err := next.Intact(block, sums[0]); !intact {
					t.Errorf("round %d: a file that nobody punched is damaged (error %v)", round, err)
				}
				_ = next.Close()
			}
		})
	}
	all.Wait()
}
