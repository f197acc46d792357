package dashboard

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
	"github.com/mobula-dev/mobula/services/dashboard/internal/login"
)

// howToLogIn follows each message that asks for a login.
const howToLogIn = `Run "mobula dashboard" for a new link.`

// sessions connects HTTP requests with logins: it sets and reads the cookie, and reads the bearer token.
type sessions struct {
	authority *login.Authority
	about     sessionInfo // without the fields of a user
}

// sessionInfo tells the pages what they show, and to whom.
type sessionInfo struct {
	Mode          string     `json:"mode"` // "live" or "records"
	Version       string     `json:"version"`
	History       bool       `json:"history"`
	Submissions   bool       `json:"submissions,omitempty"` // whether the port has the Jobs API
	Role          login.Role `json:"role"`
	ExpiresUnixMs int64      `json:"expiresUnixMs,omitempty"` // 0 for a token
}

// user returns the session of the user who sent a request.
func (s *sessions) user(r *http.Request) (login.Session, error) {
	refusal := gateway.Errorf(gateway.Unauthenticated,
		`The dashboard needs a login. Run "mobula dashboard" for a link.`)
	// A proxy may add its own Authorization header to the requests of a browser, so a wrong token does not hide a
	// cookie.
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		if role, err := s.authority.RoleOf(strings.TrimSpace(token)); err == nil {
			return login.Session{Role: role}, nil
		}
		refusal.Message = `The token does not belong to this dashboard. Each start of a node creates new tokens: "mobula dashboard --token" prints one.`
	}
	for _, cookie := range r.CookiesNamed(cookieName(r)) {
		session, err := s.authority.Session(cookie.Value)
		if err == nil {
			return session, nil
		}
		refusal = refuse(err)
	}
	return login.Session{}, refusal
}

// refuse turns the reason for a refused login into a message.
func refuse(reason error) *gateway.Error {
	text := reason.Error()
	return gateway.Errorf(gateway.Unauthenticated, "%s%s. %s", strings.ToUpper(text[:1]), text[1:], howToLogIn)
}

// require returns a handler that calls next only for users who are logged in.
func (s *sessions) require(next handler) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if _, err := s.user(r); err != nil {
			return err
		}
		return next(w, r)
	}
}

func (s *sessions) describe(w http.ResponseWriter, r *http.Request) error {
	user, err := s.user(r)
	if err != nil {
		return err
	}
	return writeJSON(w, s.info(user))
}

func (s *sessions) info(user login.Session) sessionInfo {
	info := s.about
	info.Role = user.Role
	if !user.Expires.IsZero() {
		info.ExpiresUnixMs = user.Expires.UnixMilli()
	}
	return info
}

// login exchanges a code or a token for a cookie.
func (s *sessions) login(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r)
	if err != nil {
		return err
	}
	var request struct {
		Code string `json:"code"`
	}
	if err := json.Unmarshal(body, &request); err != nil {
		return gateway.Errorf(gateway.InvalidArgument, `A login has the form {"code": "…"}.`)
	}
	secret := strings.TrimSpace(request.Code)
	if _, code, isLink := strings.Cut(secret, "#code="); isLink { // The user has pasted a whole link.
		secret = code
	}
	id, session, err := s.authority.Login(secret)
	if err != nil {
		return refuse(err)
	}
	s.closeSessions(r)
	// The cookie outlasts its session, so that the user can be told that the login has expired.
	setCookie(w, r, id, 2*int(login.SessionLifetime.Seconds()))
	return writeJSON(w, s.info(session))
}

func (s *sessions) logout(w http.ResponseWriter, r *http.Request) error {
	s.closeSessions(r)
	setCookie(w, r, "", -1)
	return writeJSON(w, struct{}{})
}

// closeSessions closes the sessions whose cookies a request has.
func (s *sessions) closeSessions(r *http.Request) {
	for _, cookie := range r.CookiesNamed(cookieName(r)) {
		s.authority.Logout(cookie.Value)
	}
}

// setCookie sets the session's cookie. It has no path, so a browser sends it to the folder of the login route, below
// whichever prefix.
func setCookie(w http.ResponseWriter, r *http.Request, value string, maxAgeSeconds int) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: value, MaxAge: maxAgeSeconds, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: strings.HasPrefix(r.Header.Get("Origin"), "https://"),
	})
}

// cookieName includes the port, because browsers share cookies among the ports of a host, and a user may have several
// dashboards open.
func cookieName(r *http.Request) string {
	return "mobula-session-" + (&url.URL{Host: r.Host}).Port()
}
