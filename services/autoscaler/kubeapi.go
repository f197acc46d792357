package autoscaler

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	// ServiceAccountDir is where Kubernetes puts the token and the certificate authority of a pod's service account.
	ServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// kubeTimeout limits a request to the API server, and kubeAnswerMax its answer in bytes.
	kubeTimeout, kubeAnswerMax = 15 * time.Second, 64 << 20
)

// kubeAPI calls the API server of Kubernetes.
type kubeAPI struct {
	url       string
	tokenPath string // read for each request, because the kubelet rotates the token
	client    *http.Client
}

// newKubeAPI returns a client of the API server at host:port. It trusts only the authority in the service account's
// directory, and uses no proxy.
func newKubeAPI(address, accountDir string) (*kubeAPI, error) {
	authority, err := os.ReadFile(filepath.Join(accountDir, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("read the pod's service account: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authority) {
		return nil, fmt.Errorf("%s has no certificate", filepath.Join(accountDir, "ca.crt"))
	}
	return &kubeAPI{url: "https://" + address, tokenPath: filepath.Join(accountDir, "token"), client: &http.Client{
		Transport:     &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       kubeTimeout,
	}}, nil
}

// patchOperation is an operation of a JSON patch.
type patchOperation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value"`
}

// get reads an object or a list.
func (k *kubeAPI) get(ctx context.Context, path string, answer any) error {
	return k.do(ctx, http.MethodGet, path, nil, answer)
}

// patch applies all operations or none, and reads the changed object.
func (k *kubeAPI) patch(ctx context.Context, path string, operations []patchOperation, answer any) error {
	body, err := json.Marshal(operations)
	if err != nil {
		return err
	}
	return k.do(ctx, http.MethodPatch, path, body, answer)
}

func (k *kubeAPI) do(ctx context.Context, method, path string, body []byte, answer any) error {
	token, err := os.ReadFile(k.tokenPath)
	if err != nil {
		return fmt.Errorf("read the pod's service account: %w", err)
	}
	request, err := http.NewRequestWithContext(ctx, method, k.url+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Header.Set("Accept", "application/json")
	if body != nil {
		request.Header.Set("Content-Type", "application/json-patch+json")
	}
	response, err := k.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	decoder := json.NewDecoder(io.LimitReader(response.Body, kubeAnswerMax))
	if response.StatusCode != http.StatusOK {
		var failure struct{ Message string }
		_ = decoder.Decode(&failure) // Without a message, the status says enough.
		return fmt.Errorf("the API server answered %s to %s: %s", response.Status, method,
			cmp.Or(failure.Message, path))
	}
	if err := decoder.Decode(answer); err != nil {
		return fmt.Errorf("read the API server's answer to %s %s: %w", method, path, err)
	}
	return nil
}
