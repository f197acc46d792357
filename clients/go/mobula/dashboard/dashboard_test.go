//go:build !mobula_thin

package dashboard_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/dashboard"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

func TestMain(m *testing.M) {
	mobula.Takeover()
	os.Exit(fixture.Isolated(m.Run))
}

func Example() {
	history, err := os.MkdirTemp("", "history")
	if err != nil {
		log.Panic(err)
	}
	defer os.RemoveAll(history) //nolint:errcheck // it is temporary

	_, stop, err := mobula.Init(context.Background(), mobula.WithAddress("local"), dashboard.Record(history))
	if err != nil {
		log.Panic(err)
	}
	stop()

	records, _ := filepath.Glob(filepath.Join(history, "job-*.jsonl"))
	fmt.Println(len(records), "record")
	// Output: 1 record
}

func logIn(t *testing.T, link string) int {
	t.Helper()
	address, code, _ := strings.Cut(link, "#code=")
	response, err := http.Post(address+"api/login", "application/json", strings.NewReader(`{"code":"`+code+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil {
		t.Fatal(err)
	}
	return response.StatusCode
}

func TestInitPrintsALinkThatLogsIn(t *testing.T) {
	t.Parallel()
	var output strings.Builder
	ctx, stop, err := mobula.Init(t.Context(), mobula.WithAddress("local"), mobula.WithOutput(&output),
		dashboard.ServeAt("", 0))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	printed := regexp.MustCompile(`http://\S+`).FindString(output.String())
	another, err := dashboard.Link(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if first, again, other := logIn(t, printed), logIn(t, printed), logIn(t, another); first != 200 ||
		again != 401 || other != 200 {
		t.Errorf("the printed link gets the status %d and then %d, and another link gets %d", first, again, other)
	}
}

func TestInitSaysWhyItCannotRecord(t *testing.T) {
	t.Parallel()
	_, stop, err := mobula.Init(t.Context(), mobula.WithAddress("local"),
		dashboard.Record(filepath.Join(os.DevNull, "history")))
	defer stop()
	if err == nil || !strings.Contains(err.Error(), "history directory") {
		t.Errorf("got %v", err)
	}
}
