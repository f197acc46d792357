package httproute

import (
	"crypto/tls"
	"net/http"
)

// Front configures the handler that receives all requests before a dashboard's pages do.
type Front struct {
	// TLS makes the port serve HTTPS, unless it is nil.
	TLS *tls.Config
	// FixedPort makes a taken port an error. Otherwise, the dashboard uses another port.
	FixedPort bool
	// Warning is a sentence that the pages show above everything else, unless it is empty.
	Warning string
	// Wrap returns the handler of all requests. It is called once, when the port is known.
	Wrap func(Pages) (http.Handler, error)
}

// Pages is the interface of a dashboard that its Front uses.
type Pages interface {
	// ServeHTTP serves the pages and their own routes, with the dashboard's checks of Host, Origin and the login.
	http.Handler
	// URL is the port's address on this machine, without a final slash.
	URL() string
	// Token returns the dashboard's bearer token that may write, or the one that may only read.
	Token(write bool) string
	// LoggedIn reports whether a request has a token or a session of the dashboard.
	LoggedIn(r *http.Request) bool
	// Writes reports whether a request asks the dashboard to change the cluster.
	Writes(r *http.Request) bool
	// AllowsHost reports whether the port answers to the value of a Host header.
	AllowsHost(host string) bool
	// FromOtherOrigin reports whether a page of another origin has sent a request.
	FromOtherOrigin(r *http.Request) bool
}
