package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/keystore"
)

const (
	// keyVersion is the version of a tokenKey. Version 1 is that of tokensFile.
	keyVersion = 2
	// refreshInterval is how soon a port learns that another node has revoked a token.
	refreshInterval = time.Second
	// controlTimeout limits an operation on the tokens in the control plane.
	controlTimeout = 10 * time.Second
)

// tokenKey is a token as the control plane has it, under the hash of its secret.
type tokenKey struct {
	Version int `json:"version"`
	storedToken
	// FromFile says that some node has the token in its tokensFile. If such a token is revoked, its key stays until the
	// token expires. Otherwise that node would copy the token again.
	FromFile bool `json:"from_file,omitempty"`
	Revoked  bool `json:"revoked,omitempty"`

	record *mobulav1.KeyRecord
}

// clusterTokens keeps the created and the shared tokens in the control plane, and copies them into the port's store. A
// request with a known token therefore never waits for the control plane. Its methods may be called from any goroutine.
type clusterTokens struct {
	*tokenStore
	keys       *keystore.Store
	stop       context.CancelFunc
	background sync.WaitGroup
	fromFile   map[string]bool // the hashes that the file had at the start
	reads      atomic.Uint64   // how many reads of the keys have begun

	// has an element while an operation runs, so that an older list never replaces a newer one. It guards the fields
	// below.
	turn     chan struct{}
	file     tokenFile
	known    []tokenKey
	lastRead uint64 // the number of the read that has returned known
}

// openTokens starts to copy tokens from the control plane, and from a file of an earlier version to the control plane.
func openTokens(path string, control mobulav1.ControlPlaneServiceClient) (*clusterTokens, error) {
	file, err := readTokenFile(path)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &clusterTokens{
		tokenStore: newTokenStore(),
		keys:       keystore.New(control, keyspace.APITokens),
		stop:       stop,
		turn:       make(chan struct{}, 1),
		file:       file,
	}
	c.fromFile = make(map[string]bool)
	for _, t := range file.Tokens {
		c.fromFile[t.Hash] = true
	}
	c.background.Go(func() {
		for ctx.Err() == nil {
			// The known tokens stay valid. A node that has lost its control plane stops with its lease.
			_ = c.refresh(ctx)
			select {
			case <-ctx.Done():
			case <-time.After(refreshInterval):
			}
		}
	})
	return c, nil
}

// Close implements io.Closer.
func (c *clusterTokens) Close() error {
	c.stop()
	c.background.Wait()
	return nil
}

// refresh brings the store up to date.
func (c *clusterTokens) refresh(ctx context.Context) error { return c.change(ctx, nil) }

// change reads the keys. If write is not nil, it then calls write and reads them again. Callers that wait together
// share the first read, so requests with wrong tokens cause only one read at a time.
func (c *clusterTokens) change(ctx context.Context, write func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	begun := c.reads.Load()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return fmt.Errorf("wait for the control plane: %w", ctx.Err())
	}
	if c.lastRead <= begun {
		if err := c.read(ctx); err != nil {
			return err
		}
	}
	if write == nil {
		return nil
	}
	if err := write(ctx); err != nil {
		return err
	}
	return c.read(ctx)
}

// read reads the keys, and copies the tokens that only the file has. The caller has the turn.
func (c *clusterTokens) read(ctx context.Context) error {
	number := c.reads.Add(1)
	records, err := c.keys.List(ctx)
	if err != nil {
		return err
	}
	c.known, c.lastRead = nil, number
	stored := make(map[string]bool)
	for _, record := range records {
		stored[record.GetKey()] = true
		if k := (tokenKey{record: record}); json.Unmarshal(record.GetValue(), &k) == nil && k.Version == keyVersion &&
			k.Role < httproute.Write {
			c.known = append(c.known, k)
		}
	}
	for _, t := range c.file.Tokens {
		if k := (tokenKey{storedToken: t, FromFile: true}); !stored[t.Hash] {
			if c.known = append(c.known, k); !t.expired() {
				// The token is valid on this node in any case, and the next read tries again.
				_ = c.put(ctx, k, keystore.Absent)
			}
		}
	}
	var valid []storedToken
	for _, k := range c.known {
		if k.Revoked {
			_ = c.file.remove(k.ID) // The key keeps the token invalid, and the next read tries again.
		} else {
			valid = append(valid, k.storedToken)
		}
	}
	c.setShared(valid)
	return nil
}

func (c *clusterTokens) put(ctx context.Context, k tokenKey, version uint64) error {
	k.Version = keyVersion
	value, err := json.Marshal(k)
	if err == nil {
		_, err = c.keys.Put(ctx, k.Hash, value, version)
	}
	return err
}

// find returns the token that has a secret, or nil. The token may have expired. An error means that the secret could
// not be checked.
func (c *clusterTokens) find(ctx context.Context, secret string) (*entry, error) {
	if e := c.withSecret(secret); e != nil || !strings.HasPrefix(secret, secretPrefix) && !c.fromFile[hashOf(secret)] {
		return e, nil
	}
	err := c.refresh(ctx) // Another node may have created the token a moment ago.
	return c.withSecret(secret), err
}

// create returns a new token that is valid on all nodes. It also deletes the tokens that have expired.
func (c *clusterTokens) create(
	ctx context.Context, role httproute.Role, note string, lifetime time.Duration,
) (_ Token, secret string, _ error) {
	t, secret := newToken(role, note)
	t.Expires = t.Created.Add(lifetime)
	return t.Token, secret, c.change(ctx, func(ctx context.Context) error {
		created := 0
		for _, k := range c.known {
			if k.expired() && k.record != nil {
				if _, err := c.keys.Delete(ctx, k.record); err != nil {
					return err
				}
			} else if !k.Revoked && k.Expires.After(t.Created) {
				created++
			}
		}
		if created >= createdMax {
			return fmt.Errorf("%w: revoke one of the %d that were created", errTooManyTokens, created)
		}
		return c.put(ctx, tokenKey{storedToken: t}, keystore.Absent)
	})
}

// revokeExisting revokes a created or an issued token.
func (c *clusterTokens) revokeExisting(ctx context.Context, id string) error {
	if id == clusterTokenID || id == nodeTokenID {
		return errFixedToken
	}
	existed := c.withID(id) != nil
	c.Release(id)
	return c.change(ctx, func(ctx context.Context) error {
		switch i := slices.IndexFunc(c.known, func(k tokenKey) bool { return k.ID == id && !k.Revoked }); {
		case i < 0 && existed:
			return nil
		case i < 0:
			return errNoSuchToken
		case c.known[i].FromFile:
			return c.put(ctx, tokenKey{storedToken: c.known[i].storedToken, FromFile: true, Revoked: true},
				keystore.Any)
		default:
			_, err := c.keys.Delete(ctx, c.known[i].record)
			return err
		}
	})
}

// Share implements httproute.Issuer.
func (c *clusterTokens) Share(ctx context.Context, id string) error {
	return c.change(ctx, func(ctx context.Context) error {
		if e := c.withID(id); e != nil {
			return c.put(ctx, tokenKey{storedToken: e.storedToken}, keystore.Absent)
		}
		return nil // It has been revoked.
	})
}

// Revoke implements httproute.Issuer.
func (c *clusterTokens) Revoke(ctx context.Context, id string) error {
	if err := c.revokeExisting(ctx, id); !errors.Is(err, errNoSuchToken) {
		return err
	}
	return nil
}
