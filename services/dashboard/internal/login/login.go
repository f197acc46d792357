// Package login decides who may use a dashboard, and in which role.
//
// A dashboard has one token for each role. A script sends the token with every request. A browser instead exchanges a
// one-time code for a session, so that no token appears in a link or in the browser's history. A code is signed with
// the token of its role. So whoever has a token can create codes without asking the dashboard, and the dashboard only
// remembers the codes that were used.
package login

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// Role says what a user may do.
type Role string

// The roles. Write includes Read.
const (
	Read  Role = "read"
	Write Role = "write"
)

const (
	// SessionLifetime is how long a login lasts.
	SessionLifetime = 24 * time.Hour // limits.md: loginLifetime
	// CodeLifetime is how long a code can be used.
	CodeLifetime = 24 * time.Hour

	// sessionsMax limits the sessions of each role. A further login replaces the oldest session of its role.
	sessionsMax = 256 // limits.md: logins
	// usedCodesMax limits the remembered codes of each role. Beyond it, the codes that expire first are forgotten, and
	// all codes that expire no later are refused.
	usedCodesMax = 4096

	// A code consists of its expiry in Unix milliseconds, a random part, and a signature of both.
	expiryBytes, randomBytes, signatureBytes = 8, 6, 16
	signedBytes                              = expiryBytes + randomBytes
)

// The reasons for refusing a login or a session.
var (
	ErrWrongSecret = errors.New("the code or token does not belong to this dashboard")
	ErrCodeUsed    = errors.New("the login code was already used")
	ErrCodeExpired = errors.New("the login code has expired")
	ErrNoSession   = errors.New("the login has expired, or the dashboard was restarted")
)

// NewToken returns a random token.
func NewToken() string { return rand.Text() }

// NewCode returns a code for one login in the role of a token.
func NewCode(token string) string {
	code := binary.BigEndian.AppendUint64(nil, uint64(time.Now().Add(CodeLifetime).UnixMilli()))
	var random [randomBytes]byte
	_, _ = rand.Read(random[:]) // never fails: crypto/rand ends the process instead
	code = append(code, random[:]...)
	return base64.RawURLEncoding.EncodeToString(append(code, sign(token, code)...))
}

func sign(token string, signed []byte) []byte {
	mac := hmac.New(sha256.New, []byte(token))
	mac.Write(signed)
	return mac.Sum(nil)[:signatureBytes]
}

// Session is one login.
type Session struct {
	// Role is what the user may do.
	Role Role
	// Expires is when the user must log in again.
	Expires time.Time
}

// Authority checks tokens and codes, and keeps the sessions. Its methods may be called from any goroutine.
type Authority struct {
	mu    sync.Mutex // guards the sessions and the used codes of the accounts
	roles []*account
}

// account is the state of one role. Each role has its own limits, so that readers cannot displace the sessions of
// writers.
type account struct {
	role      Role
	token     string
	sessions  map[digest]time.Time // expiry by the digest of the session's id
	used      map[[signedBytes]byte]time.Time
	forgotten time.Time // the latest expiry of a used code that is no longer in used
}

// digest is the SHA-256 of a secret. Looking up digests takes a time that reveals nothing about the secrets.
type digest [sha256.Size]byte

func digestOf(secret string) digest { return sha256.Sum256([]byte(secret)) }

// New returns an authority with the tokens of both roles.
func New(writeToken, readToken string) *Authority {
	open := func(role Role, token string) *account {
		return &account{
			role: role, token: token, sessions: make(map[digest]time.Time), used: make(map[[signedBytes]byte]time.Time),
		}
	}
	return &Authority{roles: []*account{open(Write, writeToken), open(Read, readToken)}}
}

// RoleOf returns the role of a token.
func (a *Authority) RoleOf(token string) (Role, error) {
	for _, r := range a.roles {
		if hmac.Equal([]byte(token), []byte(r.token)) {
			return r.role, nil
		}
	}
	return "", ErrWrongSecret
}

// Login opens a session for a code or a token, and returns the session's secret id.
func (a *Authority) Login(secret string) (id string, _ Session, _ error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.roles {
		switch err := r.redeem(secret); {
		case errors.Is(err, ErrWrongSecret):
			continue
		case err != nil:
			return "", Session{}, err
		}
		if len(r.sessions) >= sessionsMax {
			removeEarliest(r.sessions)
		}
		id, s := rand.Text(), Session{Role: r.role, Expires: time.Now().Add(SessionLifetime)}
		r.sessions[digestOf(id)] = s.Expires
		return id, s, nil
	}
	return "", Session{}, ErrWrongSecret
}

// redeem accepts the account's token, or uses up one of its codes.
func (r *account) redeem(secret string) error {
	if hmac.Equal([]byte(secret), []byte(r.token)) {
		return nil
	}
	code, err := base64.RawURLEncoding.DecodeString(secret)
	if err != nil || len(code) != signedBytes+signatureBytes ||
		!hmac.Equal(code[signedBytes:], sign(r.token, code[:signedBytes])) {
		return ErrWrongSecret
	}
	key, expires := [signedBytes]byte(code), time.UnixMilli(int64(binary.BigEndian.Uint64(code)))
	if _, used := r.used[key]; used {
		return ErrCodeUsed
	}
	if !expires.After(time.Now()) || !expires.After(r.forgotten) {
		return ErrCodeExpired
	}
	r.used[key] = expires
	if len(r.used) > usedCodesMax {
		r.forgotten = removeEarliest(r.used)
	}
	return nil
}

// removeEarliest removes the entry that expires first from a map that is not empty, and returns its expiry.
func removeEarliest[K comparable](expiries map[K]time.Time) time.Time {
	first := slices.MinFunc(slices.Collect(maps.Keys(expiries)), func(a, b K) int {
		return expiries[a].Compare(expiries[b])
	})
	expires := expiries[first]
	delete(expiries, first)
	return expires
}

// Session returns the session with an id.
func (a *Authority) Session(id string) (Session, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.roles {
		if expires, ok := r.sessions[digestOf(id)]; ok && expires.After(time.Now()) {
			return Session{Role: r.role, Expires: expires}, nil
		}
	}
	return Session{}, ErrNoSession
}

// Logout closes the session with an id, if there is one.
func (a *Authority) Logout(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.roles {
		delete(r.sessions, digestOf(id))
	}
}
