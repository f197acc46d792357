package httpapi

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
)

// loggedWrite logs a request that changes something, once its status is known. A WebSocket is thus logged when it
// opens.
type loggedWrite struct {
	http.ResponseWriter
	log    *slog.Logger
	logged bool
}

func logWrite(w http.ResponseWriter, r *http.Request, tokenID string, log *slog.Logger) *loggedWrite {
	request := fmt.Sprintf("%s %.200s", r.Method, r.URL.Path)
	return &loggedWrite{
		ResponseWriter: w, log: log.With("token", cmp.Or(tokenID, "none"), "request", request, "from", r.RemoteAddr),
	}
}

// WriteHeader implements http.ResponseWriter.
func (w *loggedWrite) WriteHeader(status int) {
	w.record(status)
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *loggedWrite) Write(p []byte) (int, error) {
	w.record(http.StatusOK)
	return w.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *loggedWrite) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// finish logs a request whose handler has written nothing.
func (w *loggedWrite) finish() { w.record(http.StatusOK) }

func (w *loggedWrite) record(status int) {
	if w.logged {
		return
	}
	w.logged = true
	// The dashboard's pages get their errors with the status 200.
	if code := w.Header().Get("Mobula-Error"); code != "" {
		w.log = w.log.With("error", code)
	}
	if status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusMethodNotAllowed {
		w.log.Debug("HTTP write refused", "status", status) // At a higher level, anyone could fill the log.
		return
	}
	w.log.Info("HTTP write", "status", status)
}
