package jobs

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// messageBytes limits a WebSocket message. KubeRay's submitter reads at most 32 KiB.
	messageBytes = 16 << 10
	// sendTimeout is how long a client may refuse to read one message. Its connection is then closed. The entrypoint
	// never waits for a client.
	sendTimeout = 30 * time.Second
	// quietMax is how long a connection that follows a log stays silent. Proxies close connections that seem idle.
	quietMax = 20 * time.Second
)

// serveLog answers with the whole log. It holds only one page in memory, however slowly the client reads.
func (s *service) serveLog(w http.ResponseWriter, r *http.Request, stored submission.Stored) error {
	page, more, err := s.readLog(r.Context(), stored.Record, 0)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	_, err = io.WriteString(w, `{"logs":"`)
	for err == nil {
		quoted, _ := json.Marshal(page.Text) // Strings always encode.
		if _, err = w.Write(quoted[1 : len(quoted)-1]); err == nil && !more {
			_, _ = io.WriteString(w, `"}`) // The client has disconnected if this fails.
			break
		}
		if err == nil {
			page, more, err = s.readLog(r.Context(), stored.Record, page.Next)
		}
	}
	return nil // After an error, the JSON is unfinished, so no client takes the answer for the whole log.
}

// servePage answers with the part of the log at the parameter "offset". If there is none yet, it waits up to quietMax.
func (s *service) servePage(w http.ResponseWriter, r *http.Request, stored submission.Stored) error {
	f := logFollower{service: s, record: stored.Record}
	if text := r.URL.Query().Get("offset"); text != "" {
		var err error
		if f.offset, err = strconv.ParseInt(text, 10, 64); err != nil || f.offset < 0 {
			return refuse(http.StatusBadRequest,
				`The offset is %.40q, but must be 0 or the "next" of the page before.`, text)
		}
	}
	page, err := f.next(r.Context(), quietMax)
	if err == nil {
		httproute.WriteJSON(w, http.StatusOK, page)
	}
	return err
}

// serveTail sends the log over a WebSocket. It closes the socket with the code 1000 only if the status is final and the
// log is complete.
func (s *service) serveTail(w http.ResponseWriter, r *http.Request, stored submission.Stored) error {
	// The port has checked Origin.
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
	if err != nil {
		return nil // Accept has answered.
	}
	defer conn.CloseNow() //nolint:errcheck // nothing is left to send
	ctx := conn.CloseRead(r.Context())
	f := logFollower{service: s, record: stored.Record}
	for {
		page, err := f.next(ctx, quietMax)
		if err != nil {
			_ = conn.Close(websocket.StatusInternalError, "the log cannot be read") // The client may have left.
			return nil                                                              // The close code has reported it.
		}
		if sendPage(ctx, conn, page) != nil {
			return nil // The client has left, or does not read.
		}
		if page.Done {
			_ = conn.Close(websocket.StatusNormalClosure, "") // The client may have left.
			return nil
		}
	}
}

// sendPage sends the text of a page, cut between characters. For an empty page it sends a ping.
func sendPage(ctx context.Context, conn *websocket.Conn, page submission.LogPage) error {
	if page.Text == "" && !page.Done {
		pinging, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = conn.Ping(pinging) // A client that is busy answers late. If the connection is broken, ctx is canceled.
	}
	for text := page.Text; text != ""; {
		n := min(len(text), messageBytes)
		for n < len(text) && !utf8.RuneStart(text[n]) {
			n--
		}
		sending, cancel := context.WithTimeout(ctx, sendTimeout)
		err := conn.Write(sending, websocket.MessageText, []byte(text[:n]))
		cancel()
		if err != nil {
			return err
		}
		text = text[n:]
	}
	return nil
}
