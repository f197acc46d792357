package httpapi

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/mobula-dev/mobula/internal/httproute"
)

const (
	// lifetimeMax is the longest time for which a token can be created.
	lifetimeMax = 366 * 24 * time.Hour // limits.md: apiTokenLifetime
	// noteBytesMax limits the note of a token, and tokenRequestBytesMax the request for one.
	noteBytesMax, tokenRequestBytesMax = 200, 4 << 10
)

// TokenRequest asks for a token.
type TokenRequest struct {
	// Role is Read or Submit.
	Role httproute.Role `json:"role"`
	// LifetimeSeconds is how long the token is valid.
	LifetimeSeconds float64 `json:"lifetime_seconds"`
	// Note says what the token is for.
	Note string `json:"note"`
}

// Check returns why a token cannot be created, or nil.
func (r TokenRequest) Check() error {
	switch {
	case r.Role != httproute.Read && r.Role != httproute.Submit:
		// A token with the role Write could create its own successor, and so would never expire.
		return errors.New("the role must be read or submit")
	case r.LifetimeSeconds <= 0 || r.LifetimeSeconds > lifetimeMax.Seconds():
		return fmt.Errorf("the lifetime must be positive, and at most %.0f days", lifetimeMax.Hours()/24)
	case len(r.Note) > noteBytesMax || strings.ContainsFunc(r.Note, unicode.IsControl):
		return fmt.Errorf("the note must be one line of at most %d bytes", noteBytesMax)
	}
	return nil
}

// CreatedToken is a new token. Its secret is not available later.
type CreatedToken struct {
	Token
	// Secret is what a client sends.
	Secret string `json:"token"`
}

// tokenAPI answers the requests that manage tokens.
type tokenAPI struct {
	tokens *clusterTokens
	log    *slog.Logger
}

func tokenRoutes(tokens *clusterTokens, log *slog.Logger) []httproute.Route {
	a := tokenAPI{tokens, log}
	return []httproute.Route{
		{Pattern: "POST /api/tokens", Role: httproute.Write, Handler: a.create},
		{Pattern: "GET /api/tokens", Role: httproute.Write, Handler: a.list},
		{Pattern: "DELETE /api/tokens/{id}", Role: httproute.Write, Handler: a.revoke},
	}
}

func (a tokenAPI) create(w http.ResponseWriter, r *http.Request) {
	creator := httproute.CallerOf(r.Context()).TokenID
	if creator != clusterTokenID && creator != nodeTokenID {
		http.Error(w,
			"Authentication is off, so only the node's user can create tokens. They would stay valid once it is on.",
			http.StatusForbidden)
		return
	}
	var request TokenRequest
	if !httproute.ReadJSON(w, r, tokenRequestBytesMax, &request) {
		return
	}
	if err := request.Check(); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	token, secret, err := a.tokens.create(r.Context(), request.Role, request.Note,
		time.Duration(request.LifetimeSeconds*float64(time.Second)))
	if err != nil {
		writeTokenError(w, err)
		return
	}
	a.log.Info("created a token", "id", token.ID, "role", token.Role, "note", token.Note, "expires",
		token.Expires, "by", creator)
	httproute.WriteJSON(w, http.StatusOK, CreatedToken{token, secret})
}

func (a tokenAPI) list(w http.ResponseWriter, r *http.Request) {
	if err := a.tokens.refresh(r.Context()); err != nil {
		writeTokenError(w, err)
		return
	}
	var tokens []Token
	for _, t := range a.tokens.all() {
		if !t.expired() {
			tokens = append(tokens, t.Token)
		}
	}
	httproute.WriteJSON(w, http.StatusOK, tokens)
}

func (a tokenAPI) revoke(w http.ResponseWriter, r *http.Request) {
	if err := a.tokens.revokeExisting(r.Context(), r.PathValue("id")); err != nil {
		writeTokenError(w, err)
	}
}

func writeTokenError(w http.ResponseWriter, err error) {
	status := http.StatusServiceUnavailable
	switch {
	case errors.Is(err, errNoSuchToken):
		status = http.StatusNotFound
	case errors.Is(err, errFixedToken), errors.Is(err, errTooManyTokens):
		status = http.StatusConflict
	}
	http.Error(w, err.Error(), status)
}
