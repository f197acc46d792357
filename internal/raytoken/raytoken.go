// Package raytoken finds the authentication token where Ray keeps it. The token is the shared secret of a cluster that
// "ray start" forms.
//
// The token is the value of RAY_AUTH_TOKEN, or else the content of the file that RAY_AUTH_TOKEN_PATH names, or else
// that of ~/.ray/auth_token. White space around it is ignored, and an empty variable counts as not set.
package raytoken

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/mobula-dev/mobula/internal/textfile"
)

// The environment variables that this package reads.
const (
	Variable     = "RAY_AUTH_TOKEN"
	PathVariable = "RAY_AUTH_TOKEN_PATH"
	ModeVariable = "RAY_AUTH_MODE"
)

const (
	// MinLength is the length of the shortest token that may admit a node. An attacker who impersonates a server
	// receives a proof of the token, and can test guesses against it. 22 random characters of base 64 have 128 bits.
	MinLength = 22 // limits.md: secretLength
	// maxLength bounds a token, which travels in an HTTP header.
	maxLength = 4096
	// fileBytesMax is how much of a file is read: twice the longest token in UTF-16.
	fileBytesMax = 4 * maxLength
)

// ErrNotFound says that none of the three places has a token.
var ErrNotFound = errors.New("no authentication token was found in " + Variable + ", " + PathVariable +
	" or ~/.ray/auth_token")

// Token is a token with its origin.
type Token struct {
	// Value is the secret.
	Value string
	// Source names the variable or the file, for messages.
	Source string
}

// Disabled reports whether RAY_AUTH_MODE turns authentication off. Only the value "disabled" does. An unknown value is
// an error, so that a misspelling never chooses a mode.
func Disabled() (bool, error) {
	switch mode := os.Getenv(ModeVariable); strings.ToLower(strings.TrimSpace(mode)) {
	case "", "token":
		return false, nil
	case "disabled":
		return true, nil
	default:
		return false, fmt.Errorf("%s=%q: want token or disabled", ModeVariable, mode)
	}
}

// Find returns the token, whatever RAY_AUTH_MODE says. It returns ErrNotFound if there is none. If RAY_AUTH_TOKEN_PATH
// is set, a missing or empty file is another error.
func Find() (Token, error) {
	if value := strings.TrimSpace(os.Getenv(Variable)); value != "" {
		return validate(Token{Value: value, Source: Variable})
	}
	if path := os.Getenv(PathVariable); path != "" {
		token, err := read(path)
		if err != nil {
			return Token{}, fmt.Errorf("read the token that %s names: %w", PathVariable, err)
		}
		return token, nil
	}
	path, err := defaultPath()
	if err != nil {
		return Token{}, ErrNotFound
	}
	token, err := read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Token{}, ErrNotFound
	}
	return token, err
}

// ForClient returns the token that an HTTP client should send. It is empty if authentication is disabled or there is no
// token, in which case the server decides.
func ForClient() (string, error) {
	if disabled, err := Disabled(); disabled || err != nil {
		return "", err
	}
	token, err := Find()
	if errors.Is(err, ErrNotFound) {
		return "", nil
	}
	return token.Value, err
}

// FindOrCreate returns the token. If there is none, it creates one in ~/.ray/auth_token, which only the user can read.
// Processes that do so at the same time get the same token, also on machines that share the home directory.
func FindOrCreate() (token Token, created bool, err error) {
	if token, err = Find(); !errors.Is(err, ErrNotFound) {
		return token, false, err
	}
	path, err := defaultPath()
	if err == nil {
		err = create(path)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return Token{}, false, fmt.Errorf("create a token in ~/.ray/auth_token: %w; set %s instead", err, Variable)
	}
	created = err == nil
	token, err = read(path)
	return token, created, err
}

// create writes a new token to a file that must not exist. The file appears with its whole content.
func create(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".auth_token-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // only its owner can read a file that stays
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // Read never fails: crypto/rand terminates the process instead.
	_, err = f.WriteString(hex.EncodeToString(secret))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Link(f.Name(), path) // Unlike a rename, this fails if another process was first.
}

func defaultPath() (string, error) {
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".ray", "auth_token"), err
}

func read(path string) (Token, error) {
	f, err := os.Open(path)
	if err != nil {
		return Token{}, err
	}
	defer f.Close() //nolint:errcheck // it was only read
	text, err := io.ReadAll(io.LimitReader(f, fileBytesMax))
	if err != nil {
		return Token{}, err
	}
	return validate(Token{Value: strings.TrimSpace(textfile.Decode(text)), Source: path})
}

// validate rejects what cannot be sent in an HTTP header. Its errors do not contain the token.
func validate(t Token) (Token, error) {
	switch {
	case t.Value == "":
		return Token{}, fmt.Errorf("%s is empty: put a token into it, or remove it", t.Source)
	case len(t.Value) > maxLength:
		return Token{}, fmt.Errorf("the token in %s is longer than %d bytes", t.Source, maxLength)
	case strings.ContainsFunc(t.Value, unicode.IsControl):
		return Token{}, fmt.Errorf("the token in %s has a line break or another control character", t.Source)
	}
	return t, nil
}
