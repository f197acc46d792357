package httproute

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net/http"
)

// Client returns an HTTP client for the access's URL. It does not send the token.
//
// A certificate rarely names the loopback address, so the client accepts exactly the access's certificate instead of checking a name.
func (a Access) Client() *http.Client {
	transport := &http.Transport{}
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
