package httpapi

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/httproute"
)

const (
	// cookieName is the name that Ray uses.
	cookieName = "ray-authentication-token"
	// cookieLifetime is how long a cookie lasts, unless its token expires earlier.
	cookieLifetime = 24 * time.Hour
)

// cookieScope says where a cookie has the role of its token.
type cookieScope string

const (
	// everywhere is the scope of the cookie that Ray's route sets.
	everywhere cookieScope = "all"
	// pagesOnly is the scope of a login to the pages. Browsers send a cookie to every port of its host, so on the
	// routes of services such a cookie may only read.
	pagesOnly cookieScope = "pages"
)

// identity is what a request has proved.
type identity struct {
	httproute.Caller
	token    *entry // nil if the request has no valid token
	inHeader bool   // whether a header had the token, which a page of another site cannot arrange
	scope    cookieScope
	refusal  *refusal // why the role is Anyone
}

// refusal is a status and a sentence for the user. Ray's clients show both.
type refusal struct {
	status  int
	message string
}

func (r *refusal) write(w http.ResponseWriter) {
	if r.status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	http.Error(w, r.message, r.status)
}

// authenticator finds the token of a request, and sets the cookie.
//
// The cookie may hold a token, as it does in Ray. The cookies that are set here instead hold the id of a token and a
// signature. So a browser never stores the cluster's secret, and a cookie is worthless once its token is revoked or the
// node restarts.
type authenticator struct {
	tokens   *clusterTokens
	disabled bool
	key      []byte // signs the cookies
}

func newAuthenticator(tokens *clusterTokens, disabled bool) *authenticator {
	return &authenticator{tokens: tokens, disabled: disabled, key: []byte(rand.Text())}
}

// identify returns the identity of a request's sender.
func (a *authenticator) identify(r *http.Request) identity {
	who := a.findToken(r)
	switch {
	case a.disabled && who.token == nil:
		return identity{TokenID: anonymousID, Role: httproute.Write}
	case a.disabled:
		who.Role, who.scope = httproute.Write, everywhere
	}
	return who
}

// findToken looks in every place for a token. A proxy may add its own Authorization header, so a wrong token does not
// hide a right one.
func (a *authenticator) findToken(r *http.Request) identity {
	refused := &refusal{
		http.StatusUnauthorized,
		`Unauthorized: the request has no token. Set RAY_AUTH_TOKEN, or send "Authorization: Bearer TOKEN".`,
	}
	usable := func(e *entry, err error) bool {
		switch {
		case err != nil:
			refused = &refusal{
				http.StatusServiceUnavailable,
				"Service Unavailable: the token cannot be checked, because the control plane does not answer.",
			}
		case e == nil:
			refused = &refusal{
				http.StatusForbidden, "Forbidden: the token does not belong to this cluster, or it was revoked.",
			}
		case e.expired():
			refused = &refusal{
				http.StatusForbidden, fmt.Sprintf("Forbidden: the token %s expired at %s.", e.ID,
					e.Expires.Format(time.RFC3339)),
			}
		}
		return e != nil && !e.expired()
	}
	for _, name := range []string{"Authorization", "X-Ray-Authorization"} {
		if value := r.Header.Get(name); value != "" {
			if e, err := a.bearer(r.Context(), value); usable(e, err) {
				return identity{Caller: e.caller(), token: e, inHeader: true, scope: everywhere}
			}
		}
	}
	for _, cookie := range r.CookiesNamed(cookieName) {
		if e, scope, err := a.readCookie(r.Context(), cookie.Value); usable(e, err) {
			return identity{Caller: e.caller(), token: e, scope: scope}
		}
	}
	return identity{Role: httproute.Anyone, refusal: refused}
}

func (e *entry) caller() httproute.Caller {
	return httproute.Caller{TokenID: e.ID, Role: e.Role, Expires: e.Expires}
}

// bearer returns the token in the value of a header, or nil.
func (a *authenticator) bearer(ctx context.Context, value string) (*entry, error) {
	scheme, secret, _ := strings.Cut(value, " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return nil, nil
	}
	return a.tokens.find(ctx, strings.TrimSpace(secret))
}

// readCookie returns the token that a cookie holds or stands for, or nil.
func (a *authenticator) readCookie(ctx context.Context, value string) (*entry, cookieScope, error) {
	if e, err := a.tokens.find(ctx, value); e != nil || err != nil {
		return e, everywhere, err
	}
	parts := strings.Split(value, ".")
	if len(parts) != 4 {
		return nil, "", nil
	}
	id, scope := parts[0], cookieScope(parts[1])
	expires, err := strconv.ParseInt(parts[2], 10, 64)
	if err != nil || expires <= time.Now().Unix() ||
		!hmac.Equal([]byte(value), []byte(a.cookieValue(id, scope, expires))) {
		return nil, "", nil //nolint:nilerr // A malformed cookie is an unknown one, and no failure of the server.
	}
	return a.tokens.withID(id), scope, nil
}

func (a *authenticator) cookieValue(id string, scope cookieScope, expiresUnix int64) string {
	signed := fmt.Sprintf("%s.%s.%d", id, scope, expiresUnix)
	mac := hmac.New(sha256.New, a.key)
	mac.Write([]byte(signed))
	return signed + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// setCookie gives the client a cookie that stands for a token.
func (a *authenticator) setCookie(w http.ResponseWriter, r *http.Request, token *entry, scope cookieScope) {
	value := a.cookieValue(token.ID, scope, time.Now().Add(cookieLifetime).Unix())
	writeCookie(w, r, value, int(cookieLifetime.Seconds()))
}

func writeCookie(w http.ResponseWriter, r *http.Request, value string, maxAgeSeconds int) {
	http.SetCookie(w, &http.Cookie{
		Name:     cookieName,
		Value:    value,
		Path:     "/",
		MaxAge:   maxAgeSeconds,
		HttpOnly: true,
		SameSite: http.SameSiteStrictMode,
		Secure:   r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"),
	})
}

func (a *authenticator) routes() []httproute.Route {
	return []httproute.Route{
		{Pattern: "GET /api/authentication_mode", Role: httproute.Anyone, Handler: a.describeMode},
		{Pattern: "POST /api/authenticate", Role: httproute.Anyone, Handler: a.authenticate},
	}
}

func (a *authenticator) describeMode(w http.ResponseWriter, _ *http.Request) {
	mode := "token"
	if a.disabled {
		mode = "disabled"
	}
	httproute.WriteJSON(w, http.StatusOK, map[string]string{"authentication_mode": mode})
}

// authenticate exchanges the token in a header for a cookie. A cookie cannot be exchanged, because that would renew it.
func (a *authenticator) authenticate(w http.ResponseWriter, r *http.Request) {
	r = r.Clone(r.Context())
	r.Header.Del("Cookie")
	who := a.identify(r)
	if who.refusal != nil {
		who.refusal.write(w)
		return
	}
	if who.token != nil {
		a.setCookie(w, r, who.token, everywhere)
	}
	httproute.WriteJSON(w, http.StatusOK, map[string]string{
		"status": "authenticated", "message": "The token is valid.",
	})
}
