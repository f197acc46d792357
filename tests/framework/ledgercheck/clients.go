// Package ledgercheck sends requests to examples/ledger, and checks their history for linearizability.
package ledgercheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

const (
	// Pause is the time between two requests of a client. The checker's memory grows with the square of their number.
	Pause = 200 * time.Millisecond
	// clientsPerServer is the number of clients of each URL.
	clientsPerServer = 2
	// readEvery is the share of requests that read all balances.
	readEvery = 8
	// longNameBytes is the length of the names with which Grow fills the state. A request must stay below 4 KiB.
	longNameBytes = 3500
	// requestTimeout outlasts the restart of the actor on another node, so that most retried calls are answered.
	requestTimeout = 20 * time.Second
)

// Clients send requests until they are stopped. Each client moves money from the bank to an account of its own. After a
// transfer without an answer it takes a new account, so the final balances show whether that transfer was made.
type Clients struct {
	urls    []string
	began   time.Time
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	accounts int
	history  []porcupine.Operation
	answered map[string]int // the number of transfers, by the release that has made them
}

// Start starts the clients of some servers.
func Start(urls []string) *Clients {
	ctx, cancel := context.WithCancel(context.Background())
	c := &Clients{urls: urls, began: time.Now(), cancel: cancel, answered: make(map[string]int)}
	for i := range clientsPerServer * len(urls) {
		c.running.Go(func() { c.run(ctx, urls[i%len(urls)]) })
	}
	return c
}

// Stop stops the clients, and waits for them.
func (c *Clients) Stop() {
	c.cancel()
	c.running.Wait()
}

// Answered returns how many transfers a release has answered.
func (c *Clients) Answered(release string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answered[release]
}

// Grow makes transfers to accounts with long names, until those names add up to a number of bytes in the state.
func (c *Clients) Grow(bytes int) error {
	var err error
	for i := 0; bytes > 0; bytes -= longNameBytes {
		if !wait.Every(Pause).Poll(func() bool {
			i++
			account := c.newAccount() + strings.Repeat("x", longNameBytes)
			err = c.send(context.Background(), c.urls[i%len(c.urls)], request{account, 1})
			return err == nil
		}) {
			return fmt.Errorf("add an account: %w", err)
		}
	}
	return nil
}

// Period is a period of the history.
type Period struct{ from, to time.Duration }

// During returns the period in which a function runs.
func (c *Clients) During(f func()) Period {
	from := time.Since(c.began)
	f()
	return Period{from, time.Since(c.began)}
}

// ReadCopy reads the balances of a ledger that was restored from a backup. It adds them to the history as a read in the
// period of that backup. So Check fails unless the original had those balances at one moment of that period.
func (c *Clients) ReadCopy(url string, taken Period) (err error) {
	var s statement
	if !wait.Every(Pause).Poll(func() bool {
		s, err = exchange(context.Background(), url, request{})
		return err == nil
	}) {
		return fmt.Errorf("read the restored balances: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history = append(c.history,
		porcupine.Operation{Input: request{}, Call: int64(taken.from), Output: s.Balances, Return: int64(taken.to)})
	return nil
}

// Check stops the clients, reads the final balances, and checks the history. It also returns a summary.
func (c *Clients) Check() (summary string, err error) {
	c.Stop()
	attempt := 0
	if !wait.Every(Pause).Poll(func() bool {
		attempt++
		err = c.send(context.Background(), c.urls[attempt%len(c.urls)], request{})
		return err == nil
	}) {
		return "", fmt.Errorf("read the final balances: %w", err)
	}
	return check(c.history)
}

func (c *Clients) newAccount() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.accounts++
	return fmt.Sprint("account", c.accounts)
}

func (c *Clients) run(ctx context.Context, url string) {
	ticker := time.NewTicker(Pause)
	defer ticker.Stop()
	for n, account := 1, c.newAccount(); ctx.Err() == nil; n++ {
		if n%readEvery == 0 {
			_ = c.send(ctx, url, request{}) // A read without an answer shows nothing.
		} else if err := c.send(ctx, url, request{account, int64(n)}); err != nil && !isUnsent(err) {
			account = c.newAccount()
		}
		<-ticker.C
	}
}

func isUnsent(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// send sends a request, and adds it to the history unless it cannot have had an effect.
func (c *Clients) send(ctx context.Context, url string, r request) error {
	called := time.Since(c.began)
	s, err := exchange(ctx, url, r)
	returned := time.Since(c.began)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil || r.isTransfer() && !isUnsent(err) {
		c.history = append(c.history,
			porcupine.Operation{Input: r, Call: int64(called), Output: s.Balances, Return: int64(returned)})
	}
	if err == nil && r.isTransfer() {
		c.answered[s.Release]++
	}
	return err
}

// statement is the body of an answer.
type statement struct {
	Balances balances `json:"balances"`
	Release  string   `json:"release"`
}

// exchange returns the answer to a request, or the zero value and an error.
func exchange(ctx context.Context, url string, r request) (statement, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	method, path, body := http.MethodGet, "/balances", ""
	if r.isTransfer() {
		method, path = http.MethodPost, "/transfers"
		body = fmt.Sprintf(`{"from": %q, "to": %q, "amount": %d}`, bank, r.to, r.amount)
	}
	message, err := http.NewRequestWithContext(ctx, method, url+path, strings.NewReader(body))
	if err != nil {
		return statement{}, err
	}
	message.Close = true // A request on a new connection is never sent twice.
	response, err := http.DefaultClient.Do(message)
	if err != nil {
		return statement{}, err
	}
	defer response.Body.Close() //nolint:errcheck // It is only read.
	var s statement
	if response.StatusCode != http.StatusOK || json.NewDecoder(response.Body).Decode(&s) != nil {
		return statement{}, fmt.Errorf("the answer has the status %d, and no statement", response.StatusCode)
	}
	return s, nil
}
