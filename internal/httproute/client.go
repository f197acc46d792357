package httproute

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// errorBytesMax limits how much of an error's body is read.
const errorBytesMax = 16 << 10

// Client returns an HTTP client for the access's URL. It does not send the token.
//
// A certificate rarely names the loopback address, so the client accepts exactly the access's certificate instead of
// checking a name.
func (a Access) Client() *http.Client {
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Authorities}}
	if a.Certificate != nil {
		transport.TLSClientConfig = &tls.Config{
			InsecureSkipVerify: true, //nolint:gosec // VerifyConnection compares the whole certificate.
			VerifyConnection: func(s tls.ConnectionState) error {
				if len(s.PeerCertificates) == 0 || !bytes.Equal(s.PeerCertificates[0].Raw, a.Certificate) {
					return errors.New("the server does not have the node's certificate")
				}
				return nil
			},
		}
	}
	return &http.Client{Transport: transport}
}

// NewRequest returns a request with the access's token. Its body is a value in JSON, unless that value is nil.
func (a Access) NewRequest(ctx context.Context, method, path string, body any) (*http.Request, error) {
	var text []byte
	if body != nil {
		var err error
		if text, err = json.Marshal(body); err != nil {
			return nil, fmt.Errorf("encode the request: %w", err)
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, a.URL+path, bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	r.Close = true // The commands that use this send one request.
	if body != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	if a.Token != "" {
		r.Header.Set("Authorization", "Bearer "+a.Token)
	}
	return r, nil
}

// StatusError is an answer whose status is not 200.
type StatusError struct {
	// Status is the HTTP status.
	Status int
	// Message is the server's explanation.
	Message string
}

// Error returns the message.
func (e *StatusError) Error() string { return e.Message }

// Check returns a StatusError if the status of a response is not 200. It reads the body only in that case.
func Check(response *http.Response) error {
	if response.StatusCode == http.StatusOK {
		return nil
	}
	// A read error is ignored, because the status is the error to report.
	body, _ := io.ReadAll(io.LimitReader(response.Body, errorBytesMax))
	var inJSON struct{ Msg, Message string }
	message := strings.TrimSpace(string(body))
	if json.Unmarshal(body, &inJSON) == nil && inJSON.Msg+inJSON.Message != "" {
		message = inJSON.Msg + inJSON.Message
	}
	if message == "" {
		message = fmt.Sprintf("the server answered with the status %d", response.StatusCode)
	}
	return &StatusError{response.StatusCode, message}
}

// Decode checks a response, and decodes its JSON into a value unless that value is nil. It closes the body. Numbers in
// an interface value are of type json.Number.
func Decode(response *http.Response, into any) error {
	defer response.Body.Close() //nolint:errcheck // It was only read.
	if err := Check(response); err != nil || into == nil {
		return err
	}
	decoder := json.NewDecoder(response.Body)
	decoder.UseNumber()
	if err := decoder.Decode(into); err != nil {
		return fmt.Errorf("read the server's answer: %w", err)
	}
	return nil
}
