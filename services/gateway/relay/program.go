package relay

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/raytoken"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

// envCAFile names the file of Config.CAFile.
const envCAFile = "MOBULA_CA_FILE"

// envFailover sets Config.Failover. It is a variable and not a flag, so that an older relay ignores it.
const envFailover = "MOBULA_RELAY_FAILOVER"

// Main is the program that a client starts. It takes its settings from the environment, and writes one line of JSON to
// stdout: its Info, or why it has failed. It then serves the driver, until the session closes, stdin ends or ctx is
// done.
func Main(ctx context.Context, address string, stdin io.Reader, stdout io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // It ends with the process, because a read of stdin cannot be interrupted.
		_, _ = io.Copy(io.Discard, stdin) // An error also means that the client is gone.
		cancel()
	}()
	r, err := openFromEnvironment(ctx, address)
	if err != nil {
		failure := asClosed(err)
		return errors.Join(err, json.NewEncoder(stdout).Encode(map[string]map[string]string{"error": {
			"kind":    strings.TrimPrefix(failure.Kind.String(), "ERROR_KIND_"),
			"message": failure.Message,
			"hint":    failure.Hint,
		}}))
	}
	if err = json.NewEncoder(stdout).Encode(r.Info()); err != nil {
		cancel()
	}
	return errors.Join(err, r.Serve(ctx))
}

func openFromEnvironment(ctx context.Context, address string) (*Relay, error) {
	token, err := raytoken.ForClient()
	if err != nil {
		return nil, link.Closed(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED, tokenHint, "%v", err)
	}
	return Open(ctx, Config{
		Address:  address,
		Token:    token,
		CAFile:   os.Getenv(envCAFile),
		Proxy:    http.ProxyFromEnvironment,
		Failover: os.Getenv(envFailover) == "1",
	})
}

// asClosed returns an error with a kind.
func asClosed(err error) *link.ClosedError {
	if closed, ok := errors.AsType[*link.ClosedError](err); ok {
		return closed
	}
	return link.Closed(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "", "%v", err)
}
