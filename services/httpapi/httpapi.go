// Package httpapi lets other services share the dashboard's port, and decides who may use them. It also answers the
// questions that Ray's clients and probes ask first: the version, the mode of authentication, and the node's health.
// docs/reference/http-api.md describes it for users.
//
// The routes are not part of services/dashboard, because every Go program with a dashboard would then link them.
package httpapi

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
)

// DisabledWarning is what a node says if it does not authenticate.
const DisabledWarning = "Authentication is off (RAY_AUTH_MODE=disabled). " +
	"Anyone who reaches this cluster can run code as its user."

// Config says who may use a node's HTTP port. With the zero value, the port serves plain HTTP and accepts only the
// node's own tokens.
type Config struct {
	// ClusterToken is Ray's token, which gets the role Write. If it is empty, there is no such token.
	ClusterToken string
	// Disabled gives every caller the role Write.
	Disabled bool
	// FixedPort makes a taken port an error. Otherwise, the node uses another port.
	FixedPort bool
	// CertFile and KeyFile are PEM files. If they are given, the port serves HTTPS.
	CertFile, KeyFile string
	// DriverAddress is the host:port of a further port for remote drivers. If it is empty, there is none.
	DriverAddress string
	// FixedDriverPort makes it an error if that port is taken. Otherwise, the node runs without it.
	FixedDriverPort bool
}

// OpenPages is dashboard.OpenBehind.
type OpenPages func(httproute.Front, dashboardconfig.Settings, dashboardconfig.Node) (io.Closer, error)

// Opener returns a function that starts the health port, the dashboard and the services, as far as its settings ask for
// them.
func (c *Config) Opener(openPages OpenPages, services []httproute.Open) dashboardconfig.Open {
	return func(settings dashboardconfig.Settings, node dashboardconfig.Node) (io.Closer, error) {
		s := &server{cfg: *c, node: node}
		if err := s.open(openPages, services, settings); err != nil {
			return nil, errors.Join(err, s.Close())
		}
		return s, nil
	}
}

// server owns everything that a node serves over HTTP.
type server struct {
	cfg     Config
	node    dashboardconfig.Node
	router  *router     // nil if the port is not served
	pages   io.Closer   // the dashboard, which owns the port
	drivers *driverPort // nil if there is no further port for remote drivers
	closers []io.Closer // the health port, the tokens and the services
}

func (s *server) open(openPages OpenPages, services []httproute.Open, settings dashboardconfig.Settings) error {
	if err := s.removeAccess(); err != nil { // A previous epoch may have left it.
		return err
	}
	if settings.HealthAddress != "" {
		if health, err := serveHealth(settings.HealthAddress, s.node); err != nil {
			// An error would keep two nodes from sharing a machine.
			s.node.Logger.Warn("the health port is off", "error", err)
		} else {
			s.closers = append(s.closers, health)
		}
	}
	front := httproute.Front{FixedPort: s.cfg.FixedPort}
	var access httproute.Access
	if s.cfg.CertFile != "" {
		certificate, err := tls.LoadX509KeyPair(s.cfg.CertFile, s.cfg.KeyFile)
		if err != nil {
			return fmt.Errorf("load the certificate of the dashboard's port: %w", err)
		}
		front.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}
		access.Certificate = certificate.Certificate[0]
	}
	if s.cfg.Disabled {
		front.Warning = DisabledWarning
		s.node.Logger.Warn(DisabledWarning)
	}
	front.Wrap = func(pages httproute.Pages) (http.Handler, error) {
		allAddresses := net.ParseIP(strings.Trim(settings.Host, "[]")).IsUnspecified()
		err := s.mount(pages, services, access, front.TLS, allAddresses)
		return s.router, err
	}
	var err error
	s.pages, err = openPages(front, settings, s.node)
	return err
}

// mount starts the services, and publishes the access to them.
func (s *server) mount(
	pages httproute.Pages, services []httproute.Open, access httproute.Access, config *tls.Config, allAddresses bool,
) error {
	tokens, err := openTokens(filepath.Join(s.node.Dir, tokensFile), s.node.Control)
	if err != nil {
		return err
	}
	s.closers = append(s.closers, tokens)
	access.URL, access.Token = pages.URL(), newSecret()
	tokens.addFixed(nodeTokenID, access.Token)
	if s.cfg.ClusterToken != "" {
		tokens.addFixed(clusterTokenID, s.cfg.ClusterToken)
	}
	auth := newAuthenticator(tokens, s.cfg.Disabled)
	s.router = newRouter(pages, auth, s.node.Logger)
	routes := slices.Concat(auth.routes(), tokenRoutes(tokens, s.node.Logger), versionRoutes(s.node),
		healthRoutes(s.node))
	for _, open := range services {
		service, err := open(httproute.Host{
			Node: s.node, URL: access.URL, AllAddresses: allAddresses, Tokens: tokens, Routes: s.router,
		})
		if err != nil {
			return err
		}
		s.closers = append(s.closers, service)
		routes = append(routes, service.Routes()...)
	}
	if err := s.router.add(routes); err != nil {
		return err
	}
	if s.cfg.DriverAddress != "" {
		switch s.drivers, err = serveDrivers(s.cfg.DriverAddress, config, s.router, s.node.Logger); {
		case err == nil:
			access.DriverPort = s.drivers.port()
		case s.cfg.FixedDriverPort:
			return fmt.Errorf("serve remote drivers: %w; choose another port with --ray-client-server-port", err)
		default: // An error would keep two heads from sharing a machine.
			s.node.Logger.Warn("the port for ray:// addresses is off", "error", err)
		}
	}
	return writePrivate(filepath.Join(s.node.Dir, httproute.AccessFile), access, 0)
}

func (s *server) removeAccess() error {
	if err := os.Remove(filepath.Join(s.node.Dir, httproute.AccessFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Close closes the port, waits for the handlers, and then stops the services.
func (s *server) Close() error {
	errs := []error{s.removeAccess()}
	if s.router != nil {
		s.router.cancel()
	}
	if s.drivers != nil {
		errs = append(errs, s.drivers.Close())
	}
	if s.pages != nil {
		errs = append(errs, s.pages.Close())
	}
	if s.router != nil {
		s.router.handlers.Wait() // The dashboard does not wait for hijacked connections.
	}
	for _, c := range slices.Backward(s.closers) {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
