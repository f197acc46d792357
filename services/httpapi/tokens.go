package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/httproute"
)

const (
	// tokensFile is the file in a node's directory that keeps the created tokens across restarts. It has their hashes, not their secrets.
	tokensFile    = "http-tokens.json"
	tokensVersion = 1
	// createdMax limits the tokens that users create, and issuedMax the tokens that services issue. Further requests are refused.
	createdMax, issuedMax = 1000, 100_000
)

// The ids that do not belong to a created or an issued token.
const (
	clusterTokenID   = "cluster"   // Ray's token
	nodeTokenID      = "node"      // the token in httproute.AccessFile
	dashboardTokenID = "dashboard" // a token or a login of the dashboard itself
	anonymousID      = "anonymous" // no token, while authentication is off
)

var (
	errNoSuchToken   = errors.New("there is no such token")
	errFixedToken    = errors.New("this token is valid as long as the node runs, and cannot be revoked")
	errTooManyTokens = errors.New("the node has too many tokens")
)

// Token describes a token, without its secret.
type Token struct {
	// ID names the token in logs and commands.
	ID string `json:"id"`
	// Role is what the token may do.
	Role httproute.Role `json:"role"`
	// Note says what the token is for.
	Note string `json:"note"`
	// Created is when the token was created.
	Created time.Time `json:"created"`
	// Expires is when the token expires. It is zero for the tokens that last as long as the node or a submission.
	Expires time.Time `json:"expires,omitzero"`
}

func (t Token) expired() bool { return !t.Expires.IsZero() && !t.Expires.After(time.Now()) }

// storedToken is a token as the file has it.
type storedToken struct {
	Token
	Hash string `json:"sha256"`
}

// storedTokens is the content of the file.
type storedTokens struct {
	Version int           `json:"version"`
	Tokens  []storedToken `json:"tokens"`
}

// entry is a token in a store. Its fields do not change.
type entry struct {
	storedToken
	valid  context.Context //nolint:containedctx // It is canceled when the token is revoked, which cancels the token's requests.
	revoke context.CancelFunc
}

// tokenStore has the tokens of one port. Its methods may be called from any goroutine.
type tokenStore struct {
	path string

	saving sync.Mutex // is held while the created tokens change, and is locked before mu

	mu     sync.Mutex // guards the maps
	byID   map[string]*entry
	byHash map[string]*entry
}

// hashOf returns the hash of a secret. The time of a lookup by hash reveals nothing about the secrets.
func hashOf(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// newSecret returns a random secret. Its prefix lets people and scanners recognize it.
func newSecret() string { return "mobula_" + rand.Text() }

func newToken(role httproute.Role, note string) (_ storedToken, secret string) {
	secret = newSecret()
	token := Token{ID: strings.ToLower(rand.Text()[:12]), Role: role, Note: note, Created: time.Now().UTC()}
	return storedToken{token, hashOf(secret)}, secret
}

// openTokens returns a store with the tokens in a file, which may be missing.
func openTokens(path string) (*tokenStore, error) {
	s := &tokenStore{path: path, byID: make(map[string]*entry), byHash: make(map[string]*entry)}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	var stored storedTokens
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	if err == nil && stored.Version != tokensVersion {
		err = fmt.Errorf("the file has version %d, but this program reads version %d", stored.Version, tokensVersion)
	}
	if err != nil {
		return nil, fmt.Errorf("read the tokens in %s (deleting the file revokes them all): %w", path, err)
	}
	for _, t := range stored.Tokens {
		s.add(t)
	}
	return s, nil
}

func (s *tokenStore) add(t storedToken) {
	e := &entry{storedToken: t}
	e.valid, e.revoke = context.WithCancel(context.Background())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byID[t.ID], s.byHash[t.Hash] = e, e
}

// addFixed adds a token that has the role Write and cannot be revoked.
func (s *tokenStore) addFixed(id, secret string) {
	s.add(storedToken{Token{ID: id, Role: httproute.Write, Created: time.Now().UTC()}, hashOf(secret)})
}

// withSecret returns the token that has a secret, or nil. The token may have expired.
func (s *tokenStore) withSecret(secret string) *entry {
	hash := hashOf(secret)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byHash[hash]
}

// withID returns the token that has an id, or nil. The token may have expired.
func (s *tokenStore) withID(id string) *entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id]
}

// all returns all tokens, oldest first.
func (s *tokenStore) all() []storedToken {
	s.mu.Lock()
	tokens := make([]storedToken, 0, len(s.byID))
	for _, e := range s.byID {
		tokens = append(tokens, e.storedToken)
	}
	s.mu.Unlock()
	slices.SortFunc(tokens, func(a, b storedToken) int { return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID)) })
	return tokens
}

// created returns the tokens that belong in the file, and forgets those that have expired. The caller holds saving.
func (s *tokenStore) created() []storedToken {
	return slices.DeleteFunc(s.all(), func(t storedToken) bool {
		if t.expired() {
			s.Release(t.ID)
			return true
		}
		return t.Expires.IsZero()
	})
}

// save replaces the file. The caller holds saving.
func (s *tokenStore) save(tokens []storedToken) error {
	return writePrivate(s.path, storedTokens{tokensVersion, tokens}, os.O_SYNC)
}

// create returns a new token that survives a restart of the node.
func (s *tokenStore) create(role httproute.Role, note string, lifetime time.Duration) (_ Token, secret string, _ error) {
	s.saving.Lock()
	defer s.saving.Unlock()
	tokens := s.created()
	if len(tokens) >= createdMax {
		return Token{}, "", fmt.Errorf("%w: revoke one of the %d that were created", errTooManyTokens, createdMax)
	}
	t, secret := newToken(role, note)
	t.Expires = t.Created.Add(lifetime)
	if err := s.save(append(tokens, t)); err != nil {
		return Token{}, "", err
	}
	s.add(t)
	return t.Token, secret, nil
}

// revoke removes a created or an issued token.
func (s *tokenStore) revoke(id string) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	switch e := s.withID(id); {
	case e == nil:
		return errNoSuchToken
	case id == clusterTokenID || id == nodeTokenID:
		return errFixedToken
	case !e.Expires.IsZero():
		// If the file kept the token, a restart would make it valid again. So it stays listed until the file is written.
		others := slices.DeleteFunc(s.created(), func(t storedToken) bool { return t.ID == id })
		if err := s.save(others); err != nil {
			return fmt.Errorf("the token is still valid: %w", err)
		}
	}
	s.Release(id)
	return nil
}

// Issue implements httproute.Issuer.
func (s *tokenStore) Issue(role httproute.Role, note string) (id, secret string, err error) {
	s.mu.Lock()
	full := len(s.byID) >= issuedMax
	s.mu.Unlock()
	if full {
		return "", "", errTooManyTokens
	}
	t, secret := newToken(role, note)
	s.add(t)
	return t.ID, secret, nil
}

// Release implements httproute.Issuer.
func (s *tokenStore) Release(id string) {
	s.mu.Lock()
	e := s.byID[id]
	if e != nil {
		delete(s.byID, id)
		delete(s.byHash, e.Hash)
	}
	s.mu.Unlock()
	if e != nil {
		e.revoke()
	}
}

// writePrivate replaces a file atomically with a value in JSON. Only the node's user can read the file. flags are further flags of os.OpenFile.
func writePrivate(path string, value any, flags int) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC|flags, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(append(text, '\n'))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
