package httpapi

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"strings"

	"github.com/mobula-dev/mobula/internal/httproute"
)

// loginBytesMax limits how much of a login is searched for a token.
const loginBytesMax = 8 << 10

// pageLogins lets the port's tokens use the dashboard, which knows only its own two. It logs the dashboard's writes
// too.
type pageLogins struct {
	httproute.Pages
	auth *authenticator
	log  *slog.Logger
}

// ServeHTTP implements http.Handler.
func (p *pageLogins) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	who := p.auth.identify(r)
	// A browser may still have the cookie of a token when it logs in with a link.
	if who.refusal == nil && (who.inHeader || p.auth.disabled || !p.LoggedIn(r)) {
		r = p.as(r, who.Role)
	} else if p.LoggedIn(r) {
		who.TokenID = dashboardTokenID
	}
	switch {
	case r.Method != http.MethodPost:
	case strings.HasSuffix(r.URL.Path, "/api/login"):
		r = p.logIn(w, r)
	case strings.HasSuffix(r.URL.Path, "/api/logout") && !p.FromOtherOrigin(r) && len(r.CookiesNamed(cookieName)) > 0:
		writeCookie(w, r, "", -1)
	case p.Writes(r) && who.TokenID != "":
		logged := logWrite(w, r, who.TokenID, p.log)
		defer logged.finish()
		w = logged
	}
	p.Pages.ServeHTTP(w, r)
}

// as returns a copy of a request with the dashboard's token for a role.
func (p *pageLogins) as(r *http.Request, role httproute.Role) *http.Request {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+p.Token(role == httproute.Write))
	return r
}

// logIn returns the request that the dashboard gets for a login. If the user has entered one of the port's tokens,
// logIn sets the cookie, and the dashboard only describes the session. A session of the dashboard would outlast its
// token.
func (p *pageLogins) logIn(w http.ResponseWriter, r *http.Request) *http.Request {
	start, _ := io.ReadAll(io.LimitReader(r.Body, loginBytesMax)) // The dashboard reads on, and reports an error.
	var login struct {
		Code string `json:"code"`
	}
	if json.Unmarshal(start, &login) == nil && p.AllowsHost(r.Host) && !p.FromOtherOrigin(r) {
		if token, _ := p.auth.tokens.find(r.Context(), strings.TrimSpace(login.Code)); token != nil &&
			!token.expired() {
			p.auth.setCookie(w, r, token, pagesOnly)
			r = p.as(r, token.Role)
			r.Method, r.URL.Path, r.URL.RawPath = http.MethodGet, "/api/session", ""
			return r
		}
	}
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(start), r.Body))
	return r
}
