package httproute

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// ReadJSON decodes the body of a request into value. If the body is too large, is not one JSON value or has unknown
// keys, ReadJSON answers with an error in plain text and returns false.
func ReadJSON(w http.ResponseWriter, r *http.Request, bytesMax int64, value any) bool {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, bytesMax))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		http.Error(w, fmt.Sprintf("The request is larger than %d KiB.", bytesMax>>10), http.StatusRequestEntityTooLarge)
		return false
	}
	if err == nil {
		err = json.Unmarshal(body, new(json.RawMessage)) // A decoder would ignore what follows the first value.
	}
	if err == nil {
		decoder := json.NewDecoder(bytes.NewReader(body))
		decoder.DisallowUnknownFields()
		err = decoder.Decode(value)
	}
	if err != nil {
		http.Error(w, fmt.Sprintf("The request's JSON is not valid: %.500v", err), http.StatusBadRequest)
		return false
	}
	return true
}

// WriteJSON answers with a status and a value.
func WriteJSON(w http.ResponseWriter, status int, value any) {
	text, err := json.Marshal(value)
	if err != nil {
		http.Error(w, "encode the response: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(text) // The client has disconnected if this fails.
}
