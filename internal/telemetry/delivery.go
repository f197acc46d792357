package telemetry

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
)

// exportTimeoutMS is the default of OTEL_EXPORTER_OTLP_TIMEOUT in milliseconds.
const exportTimeoutMS = 10_000

// delivery is the part of the environment that says how batches are sent.
type delivery struct {
	// headers go with every request.
	headers map[string]string
	// timeout bounds one attempt to send a batch; 0 sets no bound.
	timeout time.Duration
	// gzip is whether batches are compressed.
	gzip bool
	// tls is nil if the system's certificates are sufficient.
	tls *tls.Config
}

// readDelivery reads the settings for sending batches to an endpoint. It returns an error if a configured certificate
// or key cannot be used.
func readDelivery(endpoint string) (delivery, error) {
	d := delivery{headers: readHeaders(), timeout: readTimeout()}
	if u, err := url.Parse(endpoint); err == nil && u.User != nil {
		addBasicAuth(d.headers, u.User)
	}
	switch name, compression := exporterEnv("COMPRESSION"); compression {
	case "gzip":
		d.gzip = true
	case "", "none":
	default:
		otel.Handle(fmt.Errorf(`%s is %.40q, neither "gzip" nor "none": spans are not compressed`, name, compression))
	}
	var err error
	d.tls, err = readTLS(strings.HasPrefix(endpoint, "https:"))
	return d, err
}

// addBasicAuth sends the user and password of the endpoint's URL as an Authorization header, unless headers already has
// one.
func addBasicAuth(headers map[string]string, user *url.Userinfo) {
	for name := range headers {
		if strings.EqualFold(name, "Authorization") {
			return
		}
	}
	password, _ := user.Password()
	headers["Authorization"] = "Basic " + base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password))
}

// readTimeout reads the time limit.
func readTimeout() time.Duration {
	name, raw := exporterEnv("TIMEOUT")
	if raw == "0" {
		return 0
	}
	return time.Duration(positive(name, exportTimeoutMS)) * time.Millisecond
}

// tokenChars are the characters that the name of a header may contain.
const tokenChars = "!#$%&'*+-.^_`|~0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

// readHeaders reads the headers, which are comma-separated "name=value" pairs with percent-encoded values. It skips a
// malformed header with a warning. The warning does not show the header, because it may contain a secret.
func readHeaders() map[string]string {
	variable, raw := exporterEnv("HEADERS")
	headers := map[string]string{}
	if raw == "" {
		return headers
	}
	for i, pair := range strings.Split(raw, ",") {
		name, value, ok := parseHeader(pair)
		if !ok {
			otel.Handle(fmt.Errorf("%s: header %d is not like name=value: it is left out", variable, i+1))
			continue
		}
		headers[name] = value
	}
	return headers
}

// parseHeader parses one "name=value" pair.
func parseHeader(pair string) (name, value string, ok bool) {
	name, value, ok = strings.Cut(pair, "=")
	name = strings.TrimSpace(name)
	value, err := url.PathUnescape(value)
	return name, strings.TrimSpace(value), ok && err == nil && name != "" && strings.Trim(name, tokenChars) == ""
}

// cleanEnv removes malformed headers from the environment and adds the scheme to an endpoint that needs one, until
// restore is called.
//
// OpenTelemetry's exporters always parse these variables, and print what they cannot parse. That would show the secret
// in a malformed header, and report an error for the valid endpoint "10.0.0.1:4317". The cleaned values mean the same
// as the user's values, so other goroutines may read either. Well-formed variables are not written.
func cleanEnv() (restore func()) {
	original := map[string]string{}
	replace := func(name, value string) {
		if value != env(name) {
			original[name] = os.Getenv(name)
			_ = os.Setenv(name, value) // The name is a constant, and the value comes from the environment.
		}
	}
	for _, prefix := range []string{"OTEL_EXPORTER_OTLP_", "OTEL_EXPORTER_OTLP_TRACES_"} {
		pairs := slices.DeleteFunc(strings.Split(env(prefix+"HEADERS"), ","), func(pair string) bool {
			_, _, ok := parseHeader(pair)
			return !ok
		})
		replace(prefix+"HEADERS", strings.Join(pairs, ","))
		endpoint := env(prefix + "ENDPOINT")
		if _, err := url.Parse(endpoint); err != nil && !strings.Contains(endpoint, "://") {
			replace(prefix+"ENDPOINT", schemeOfBare()+"://"+endpoint)
		}
	}
	return func() {
		for name, value := range original {
			_ = os.Setenv(name, value) // The variable had this value before.
		}
	}
}

// readTLS loads the collector's certificate authority and the client's certificate. It returns nil if neither is set.
func readTLS(secure bool) (*tls.Config, error) {
	caName, ca := exporterEnv("CERTIFICATE")
	certName, cert := exporterEnv("CLIENT_CERTIFICATE")
	keyName, key := exporterEnv("CLIENT_KEY")
	switch {
	case ca == "" && cert == "" && key == "":
		return nil, nil //nolint:nilnil // no settings are valid settings, as they are to crypto/tls
	case (cert == "") != (key == ""):
		return nil, fmt.Errorf("%s and %s have to be set together", certName, keyName)
	case !secure && ca != "":
		return nil, fmt.Errorf("%s is set, but the endpoint does not use TLS: use https://host:port", caName)
	case !secure:
		return nil, fmt.Errorf("%s is set, but the endpoint does not use TLS: use https://host:port", certName)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		pool, err := readAuthority(ca)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", caName, err)
		}
		config.RootCAs = pool
	}
	if cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("%s and %s: %w", certName, keyName, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// readAuthority reads the certificates of the authorities that are trusted to sign the collector's certificate.
func readAuthority(file string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, errors.New("the file has no certificate in PEM form")
	}
	return pool, nil
}
