package authority

import (
	"crypto/rand"
	"encoding/base32"
	"errors"
	"strings"
)

// Token lets a machine join a cluster. The secret authenticates the machine, and the fingerprint authenticates the
// cluster.
type Token struct {
	// Secret is shared by the cluster and everyone who may join it.
	Secret [16]byte
	// Authority is the fingerprint of the cluster's root certificate.
	Authority Fingerprint
}

// alphabet encodes a token as one word of lower-case letters and digits, so that a double click selects it.
var alphabet = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewSecret generates the secret of a token.
func NewSecret() (secret [16]byte) {
	_, _ = rand.Read(secret[:]) // never fails: crypto/rand ends the process instead
	return secret
}

// String encodes the token as one word.
func (t Token) String() string {
	return alphabet.EncodeToString(append(t.Secret[:], t.Authority[:]...))
}

// ParseToken decodes the output of Token.String.
func ParseToken(text string) (Token, error) {
	if text == "" {
		return Token{}, errors.New("invalid join token: none was given. Set MOBULA_JOIN_TOKEN or --token to the " +
			"content of the file join-token in a server's directory")
	}
	b, err := alphabet.DecodeString(strings.ToLower(strings.TrimSpace(text)))
	if err != nil || len(b) != 32 {
		return Token{}, errors.New("invalid join token: want the 52 letters and digits that the head printed")
	}
	return Token{Secret: [16]byte(b), Authority: Fingerprint(b[16:])}, nil
}
