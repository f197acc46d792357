package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

func TestMain(m *testing.M) { os.Exit(fixture.Isolated(m.Run)) }

func TestWordsAreCorrected(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		ended <- run(t.Context(), l)
		_ = l.Close() // run does not close the listener if it fails early
	}()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	for body, want := range map[string]string{
		`"akter"`: `200 "actor"`, `""`: "422 The word is empty.", `7`: "400 The body is not the JSON",
	} {
		response, err := http.Post("http://"+l.Addr().String()+"/correct", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(response.Body)
		if got := fmt.Sprintf("%d %s", response.StatusCode, text); errors.Join(err, response.Body.Close()) != nil ||
			!strings.HasPrefix(got, want) {
			t.Errorf("%s: %s (%v), want %s", body, got, err, want)
		}
	}
}
