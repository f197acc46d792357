package workload

import (
	"os"
	"sync"
)

// tally is the file that Tally has opened in this process. A job has one.
var tally struct {
	sync.Mutex
	file *os.File
}

// Tally returns its number and adds a byte to a file, whose length therefore counts the runs: those too whose result
// was lost with their node.
//
//mobula:remote
func Tally(path string, number int) (int, error) {
	tally.Lock()
	defer tally.Unlock()
	if tally.file == nil {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		if err != nil {
			return 0, err
		}
		tally.file = f
	}
	_, err := tally.file.Write([]byte{1})
	return number, err
}
