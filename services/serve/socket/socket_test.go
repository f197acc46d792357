package socket

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type pipeWriter struct {
	*httptest.ResponseRecorder
	conn net.Conn
}

func (w pipeWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return w.conn, bufio.NewReadWriter(bufio.NewReader(w.conn), bufio.NewWriter(w.conn)), nil
}

// open returns a socket that takes messages of up to four bytes, and the client's end of its connection.
func open(t *testing.T) (*Socket, net.Conn) {
	t.Helper()
	server, client := net.Pipe()
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header = http.Header{
		"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Origin": {"https://elsewhere.example"},
		"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="},
	}
	s, err := Accept(pipeWriter{httptest.NewRecorder(), server}, r, 4)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close(); s.Close() })
	return s, client
}

func receive(t *testing.T, s *Socket) string {
	t.Helper()
	op, payload := s.Receive(t.Context())
	return string(append([]byte{byte(op)}, payload...))
}

const noMask = "\x00\x00\x00\x00"

func TestReceiveGivesAMessageOrTheCodeOfWhatIsWrong(t *testing.T) {
	t.Parallel()
	for sent, want := range map[string]string{
		"\x81\x84" + noMask + "four":        "\x01four",
		"\x82\x85" + noMask + "large":       "\x08\x03\xf1",
		"\x81\x81" + noMask + "\xff":        "\x08\x03\xef", // not UTF-8
		"\x88\x84" + noMask + "\x0f\xa0by":  "\x08\x0f\xa0by",
		"\x88\x80" + noMask:                 "\x08\x03\xed", // no code
		"\x81\x02hi":                        "\x08\x03\xee", // not masked
		"\x82" + strings.Repeat("\xff", 13): "\x08\x03\xee", // a negative length
	} {
		synctest.Test(t, func(t *testing.T) {
			s, client := open(t)
			go func() { _, _ = io.WriteString(client, sent) }()
			go func() { _, _ = io.Copy(io.Discard, client) }()
			if got := receive(t, s); got != want {
				t.Errorf("%q: got %q, want %q", sent, got, want)
			}
		})
	}
}

func TestAnIdleClientIsPingedUntilItStopsReplying(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, client := open(t)
		began := time.Now()
		go func() {
			ping := make([]byte, 3)
			for range 2 {
				_, _ = io.ReadFull(client, ping)
				_, _ = io.WriteString(client, "\x8a\x81"+noMask+string(ping[2:]))
			}
			_, _ = io.Copy(io.Discard, client)
		}()
		if got := receive(t, s); got != "\x08\x03\xee" || time.Since(began) != 4*pingInterval {
			t.Errorf("got %q after %v", got, time.Since(began))
		}
	})
}

func TestAClientIsKeptWhileNobodyReadsItsReplies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, client := open(t)
		go func() { _, _ = io.Copy(io.Discard, client) }()
		<-time.After(10 * pingInterval)
		if err := s.Send(t.Context(), Text, nil); err != nil {
			t.Error(err)
		}
	})
}
