package mobula_test

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"testing"
	"testing/slogtest"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

func TestLogHandlerFollowsTheRulesOfSlog(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	err := slogtest.TestHandler(mobula.LogHandler(slog.NewJSONHandler(&out, nil)), func() (records []map[string]any) {
		for line := range bytes.Lines(out.Bytes()) {
			var record map[string]any
			if err := json.Unmarshal(line, &record); err != nil {
				t.Fatal(err)
			}
			records = append(records, record)
		}
		return records
	})
	if err != nil {
		t.Error(err)
	}
}
