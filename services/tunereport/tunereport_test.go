package tunereport

import (
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"
)

func read(t *testing.T, files map[string]string) *Experiment {
	t.Helper()
	dir, tree := t.TempDir(), fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	e, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestOnlyTheLatestExperimentOfAJournalIsRead(t *testing.T) {
	t.Parallel()
	e := read(t, map[string]string{
		"journal.jsonl": `{"event": "experiment"}
{"event": "trial", "id": "0", "directory": "old"}
{"event": "experiment", "metric": "val/loss", "mode": "min"}
{"event": "trial", "id": "1", "trainable": "f", "directory": "a"}
{"event": "trial", "id": "2", "directory": "../elsewhere"}
{"event": "status", "id": "1", "status": "ERROR"}
{"event": "status", "id": "1", "sta`,
		"old/params.json": `{}`,
		"a/params.json":   `{"model": {"layers": [1, 2]}, "lr": 0.1, "fill": "a \" NaN", "depth": null}`,
		"a/result.json": `{"val": {"loss": 2}, "acc": -Infinity, "pid": 7, "config": {"lr": 0.1}}
{"val": {"loss": NaN}, "acc": 0.5}
{"val": {"lo`,
	})
	e.Name = ""
	got, err := json.Marshal(e)
	const want = `{"name":"","metrics":["acc","val/loss"],"metric":"val/loss","mode":"min","trials":[{"name":"f_1","status":"ERROR",` +
		`"config":{"depth":"None","fill":"a \" NaN","lr":0.1,"model/layers":"[1 2]"},"results":2,` +
		`"curves":{"acc":{"points":[[2,0.5]],"diverged":false},"val/loss":{"points":[[1,2]],"diverged":true}}}]}`
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

func TestTextOfUsersStaysText(t *testing.T) {
	t.Parallel()
	e := read(t, map[string]string{"<b>/params.json": `{"</script><b>": "<!-- {{script}}"}`})
	var out strings.Builder
	if err := e.WriteHTML(&out); err != nil {
		t.Fatal(err)
	}
	if html := out.String(); strings.Contains(html, "<b>") || strings.Contains(html, "<!--") ||
		strings.Count(html, script) != 1 {
		t.Errorf("the page has markup of the user's:\n%s", html)
	}
}

func TestLongCurvesAreThinnedEvenlyAndKeepTheirEnds(t *testing.T) {
	t.Parallel()
	var c Curve
	for n := 1; n <= 2000; n++ {
		c.add(n, 0)
		last := len(c.Points) - 1
		if last >= pointsMax || last < min(n-1, pointsMax/2) || c.Points[last][0] != float64(n) {
			t.Fatalf("after %d values: %v", n, c.Points)
		}
		for i, p := range c.Points[:last] {
			if p[0] != float64(1+i<<c.halvings) {
				t.Fatalf("after %d values: %v", n, c.Points)
			}
		}
	}
}

func FuzzDecodeAgreesWithJSON(f *testing.F) {
	for _, seed := range []string{`{"a": NaN}`, `{"NaN\\": "\"-Infinity"}`, `[]`, `{"a": "NaN`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var want map[string]any
		if got := decode(data); json.Unmarshal(data, &want) == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
