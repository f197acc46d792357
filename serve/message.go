package serve

// A request is one streaming call of a replica: http(head, body). Both ways carry plain bytes, which Python takes apart with one split;
// clients/python/src/mobula/serve/_asgi.py is the other end.
//
// A head is lines. Those of a request are its scheme, method, escaped path, query, root path, HTTP version, client, server, request id and model
// id, and then a name and a value for each header. Those of an answer are its status, and its headers likewise.
//
// Each item of the stream is a part of the answer: a byte of flags; with flagHead, four bytes of length and a head; and a piece of the body.
// After the status 101 each piece is a WebSocket message: its opcode, and its payload. The client's go the other way by deliver(client, message).

import (
	"cmp"
	"encoding/binary"
	"errors"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/serve/proxy"
)

const (
	flagHead = 1 << iota
	flagLast
)

// partsAhead is by how many parts a replica may be ahead of the client.
const partsAhead = 16

// modelOf returns the model that a request asks a multiplexed deployment for.
func modelOf(r *http.Request) string {
	return cmp.Or(r.Header.Get("Serve_multiplexed_model_id"), r.Header.Get("Serve-Multiplexed-Model-Id"))
}

// encodeHead returns the head of a request. net/http has refused one that has a line break in any of its fields.
func encodeHead(r *http.Request, id, rootPath, prefix string) []byte {
	scheme := "http"
	if proxy.WantsSocket(r) {
		scheme = "ws"
	}
	if r.TLS != nil {
		scheme += "s"
	}
	var server string
	if address, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		server = address.String()
	}
	head := append(make([]byte, 0, 512), scheme...)
	add := func(lines ...string) {
		for _, line := range lines {
			head = append(append(head, '\n'), line...)
		}
	}
	add(r.Method, rootPath+r.URL.EscapedPath(), r.URL.RawQuery, rootPath+prefix, strings.TrimPrefix(r.Proto, "HTTP/"), r.RemoteAddr, server)
	add(id, modelOf(r), "host", r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			add(strings.ToLower(name), value)
		}
	}
	return head
}

// part is one item of an answer.
type part struct {
	status  int      // 0 without a head
	headers []string // names and values in turn
	body    []byte
	last    bool
}

var errMalformed = errors.New("the replica's answer is malformed: are the mobula program and the Python package of one version?")

func decodePart(b []byte) (part, error) {
	if len(b) == 0 {
		return part{}, errMalformed
	}
	p := part{body: b[1:], last: b[0]&flagLast != 0}
	if b[0]&flagHead == 0 {
		return p, nil
	}
	if len(p.body) < 4 || int(binary.BigEndian.Uint32(p.body)) > len(p.body)-4 {
		return part{}, errMalformed
	}
	end := 4 + int(binary.BigEndian.Uint32(p.body))
	lines := strings.Split(string(p.body[4:end]), "\n")
	status, err := strconv.Atoi(lines[0])
	if err != nil || status < 100 || status > 999 || len(lines)%2 == 0 {
		return part{}, errMalformed
	}
	p.status, p.headers, p.body = status, lines[1:], p.body[end:]
	return p, nil
}
