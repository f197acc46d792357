package guard

import (
	"context"
	"crypto/tls"
	"io"
	"strings"
	"sync"
	"time"
)

const (
	// NoticeProtocol is the TLS protocol (ALPN) of a connection that carries an exit token.
	NoticeProtocol = "mobula-exit"
	// noticeTimeout limits the delivery. If no server gets the token, the cluster waits for the node's lease.
	noticeTimeout = 3 * time.Second
	// noticeMax limits the text of a Notice record, in bytes.
	noticeMax = 16 << 10
)

// NoticeRecord returns the record that asks the guard to send a token to some servers if the node's process dies. It
// replaces the previous request. Neither the token nor an address may contain a space.
func NoticeRecord(token string, servers []string) []byte {
	text := token
	for _, address := range servers {
		if len(text)+1+len(address) <= noticeMax {
			text += " " + address
		}
	}
	r := Record(Notice, len(text))
	return append(r[:], text...)
}

// readNotice reads the text of a Notice record. It returns "" if the text is incomplete.
func readNotice(records io.Reader, length uint32) string {
	text := make([]byte, min(length, noticeMax))
	if _, err := io.ReadFull(records, text); err != nil {
		return ""
	}
	return string(text)
}

// deliver sends the token of a notice to each of its servers.
func deliver(notice string) {
	token, servers, _ := strings.Cut(notice, " ")
	ctx, cancel := context.WithTimeout(context.Background(), noticeTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{NoticeProtocol},
		//nolint:gosec // The token only proves that the node has exited, which is no secret once it is true.
		InsecureSkipVerify: true,
	}}
	var sending sync.WaitGroup
	for address := range strings.FieldsSeq(servers) {
		sending.Go(func() {
			if nc, err := dialer.DialContext(ctx, "tcp", address); err == nil {
				_, _ = io.WriteString(nc, token) // The node has exited, so an error cannot be reported.
				_ = nc.Close()
			}
		})
	}
	sending.Wait()
}
