// Package httpport lists the services on the HTTP port of a node, and has the flags that "mobula up" and "ray start"
// share for it.
package httpport

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/dashboard"
	"github.com/mobula-dev/mobula/services/gateway"
	"github.com/mobula-dev/mobula/services/httpapi"
	"github.com/mobula-dev/mobula/services/jobs"
	"github.com/mobula-dev/mobula/services/rayapi"
)

// Opener returns the function that starts a node's dashboard, the services that share its port, and the health port. It
// reads cfg when the node starts. Call it before the node changes its working directory, from which Serve imports
// applications, and in which entrypoints start.
func Opener(cfg *httpapi.Config) dashboardconfig.Open {
	workDir, _ := os.Getwd() // Without one, both use a scratch directory.
	services := []httproute.Open{
		rayapi.OpenState,
		rayapi.ServeOpener(workDir),
		jobs.Opener(workDir),
		gateway.Config{WorkDir: workDir}.Open,
	}
	return cfg.Opener(dashboard.OpenBehind, services)
}

// TLSFlags adds the flags that make the dashboard's port serve HTTPS.
func TLSFlags(cmd *cobra.Command, cfg *httpapi.Config) {
	cmd.Flags().StringVar(&cfg.CertFile, "dashboard-tls-cert", "",
		"PEM `file` with the certificate chain for HTTPS on the dashboard's port (default: plain HTTP)")
	cmd.Flags().StringVar(&cfg.KeyFile, "dashboard-tls-key", "",
		"PEM `file` with the private key of --dashboard-tls-cert")
}

// CheckTLS checks the flags of TLSFlags. It makes their paths absolute, because a detached node changes its working
// directory.
func CheckTLS(cfg *httpapi.Config, served bool) error {
	switch {
	case cfg.CertFile == "" && cfg.KeyFile == "":
		return nil
	case cfg.CertFile == "" || cfg.KeyFile == "":
		return errors.New("--dashboard-tls-cert and --dashboard-tls-key must be given together")
	case !served:
		return errors.New("--dashboard-tls-cert is given, but the node serves no dashboard")
	}
	var certErr, keyErr error
	cfg.CertFile, certErr = filepath.Abs(cfg.CertFile)
	cfg.KeyFile, keyErr = filepath.Abs(cfg.KeyFile)
	return errors.Join(certErr, keyErr)
}
