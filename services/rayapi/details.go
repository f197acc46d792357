package rayapi

import (
	"context"
	"sync"
	"time"
)

// readerIdleTime is how long the program that reads Serve's state stays without a request. KubeRay asks every two
// seconds.
const readerIdleTime = time.Minute

// detailsReader asks Serve's controller for its state. It keeps one Python program running while requests arrive,
// because each start takes a good part of a second and leaves the record of a job.
type detailsReader struct {
	python   pythonLauncher
	requests chan chan<- detailsAnswer
	stop     context.CancelFunc
	running  sync.WaitGroup
}

type detailsAnswer struct {
	Details Row `json:"details"` // nil if Serve does not run
	err     error
}

func newDetailsReader(python pythonLauncher) *detailsReader {
	ctx, stop := context.WithCancel(context.Background())
	r := &detailsReader{python: python, requests: make(chan chan<- detailsAnswer), stop: stop}
	r.running.Go(func() {
		for {
			select {
			case first := <-r.requests:
				r.runProgram(ctx, first)
			case <-ctx.Done():
				return
			}
		}
	})
	return r
}

func (r *detailsReader) close() {
	r.stop()
	r.running.Wait()
}

// read returns the state of Serve, or nil if Serve does not run. A caller that gives up does not stop the program, so
// the next one benefits.
func (r *detailsReader) read(ctx context.Context) (Row, error) {
	reply := make(chan detailsAnswer, 1)
	select {
	case r.requests <- reply:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case answer := <-reply:
		return answer.Details, answer.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// runProgram answers a request and those that follow it, until one fails, Serve has stopped, or no request arrives.
func (r *detailsReader) runProgram(ctx context.Context, reply chan<- detailsAnswer) {
	p, err := r.python.start(ctx, "details")
	if err != nil {
		reply <- detailsAnswer{err: err}
		return
	}
	defer p.finish()
	for {
		var answer detailsAnswer
		limited, cancel := context.WithTimeout(ctx, serveTimeout)
		answer.err = p.ask(limited, nil, &answer)
		cancel()
		if reply <- answer; answer.err != nil || answer.Details == nil {
			return
		}
		select {
		case reply = <-r.requests:
		case <-time.After(readerIdleTime):
			return
		case <-ctx.Done():
			return
		}
	}
}
