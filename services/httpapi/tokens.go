package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/httproute"
)

const (
	// secretPrefix begins the secrets that nodes create.
	secretPrefix = "mobula_"
	// createdMax limits the tokens that users create, and issuedMax the tokens that services issue. Further requests
	// are refused.
	createdMax = 1000 // limits.md: apiTokens
	issuedMax  = 100_000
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
	errTooManyTokens = errors.New("there are too many tokens")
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

// storedToken is a token with the hash of its secret.
type storedToken struct {
	Token
	Hash string `json:"sha256"`
}

// entry is a token in a store. Its fields do not change.
type entry struct {
	storedToken
	//nolint:containedctx // It is canceled when the token is revoked, which cancels the token's requests.
	valid  context.Context
	revoke context.CancelFunc
}

// tokenStore has the tokens that one port accepts, in memory. Its methods may be called from any goroutine.
type tokenStore struct {
	mu     sync.Mutex // guards the maps
	byID   map[string]*entry
	byHash map[string]*entry
	shared map[string]bool // the ids of the tokens that are copies from the control plane
}

// hashOf returns the hash of a secret. The time of a lookup by hash reveals nothing about the secrets.
func hashOf(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// newSecret returns a random secret. Its prefix lets people and scanners recognize it.
func newSecret() string { return secretPrefix + rand.Text() }

func newToken(role httproute.Role, note string) (_ storedToken, secret string) {
	secret = newSecret()
	token := Token{ID: strings.ToLower(rand.Text()[:12]), Role: role, Note: note, Created: time.Now().UTC()}
	return storedToken{token, hashOf(secret)}, secret
}

func newTokenStore() *tokenStore {
	return &tokenStore{byID: make(map[string]*entry), byHash: make(map[string]*entry), shared: make(map[string]bool)}
}

func (s *tokenStore) add(t storedToken) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.insert(t)
}

// insert adds a token. The caller holds mu.
func (s *tokenStore) insert(t storedToken) {
	e := &entry{storedToken: t}
	e.valid, e.revoke = context.WithCancel(context.Background())
	s.byID[t.ID], s.byHash[t.Hash] = e, e
}

// remove removes a token, if it exists, and cancels its requests. The caller holds mu.
func (s *tokenStore) remove(id string) {
	if e := s.byID[id]; e != nil {
		delete(s.byID, id)
		delete(s.byHash, e.Hash)
		e.revoke() // The requests are canceled on goroutines of their own.
	}
}

// setShared replaces the copies of the cluster's tokens.
func (s *tokenStore) setShared(tokens []storedToken) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.shared
	s.shared = make(map[string]bool)
	for _, t := range tokens {
		if s.byID[t.ID] == nil {
			s.insert(t)
		}
		s.shared[t.ID] = true
		delete(before, t.ID)
	}
	for id := range before {
		s.remove(id)
	}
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
	slices.SortFunc(tokens, func(a, b storedToken) int {
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
	return tokens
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
	defer s.mu.Unlock()
	if !s.shared[id] {
		s.remove(id)
	}
}

// writePrivate replaces a file atomically with a value in JSON. Only the node's user can read the file. flags are
// further flags of os.OpenFile.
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
