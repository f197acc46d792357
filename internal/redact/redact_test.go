package redact

import (
	"encoding/json"
	"testing"
)

func TestLoginsAndQueriesAreHidden(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"https://ann:p@ss@host/a.zip?sig=x is missing":      "https://***@host/a.zip?*** is missing",
		`{"pip":["git+https://token@host/repo@v1"]}`:        `{"pip":["git+https://***@host/repo@v1"]}`,
		`["s3://key:se/cret@b/a?x=1\u0026y=2","file:///a"]`: `["s3://***@b/a?***","file:///a"]`,
		`"http://a/b\nhttp://u:p@c,http://u:p@d"`:           `"http://a/b\nhttp://***@c,http://***@d"`,
		"gs://b/my code.zip?sig=x":                          "gs://b/my code.zip?***",
		"http://host:80/a@b http://[::1]:80/a@b":            "http://host:80/a@b http://[::1]:80/a@b",
		"abfss://box@account.dfs.core.windows.net/a":        "abfss://box@account.dfs.core.windows.net/a",
	} {
		if got := URLs(text); got != want {
			t.Errorf("%s became %s, want %s", text, got, want)
		}
	}
}

func FuzzJSONStaysValid(f *testing.F) {
	for _, seed := range []string{"https://u:p@h/a?b=\"c\"", "a://b?\\", "a://\\@\n", "a://<:>/@?&"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		text, _ := json.Marshal(map[string]string{"a": value, "b": value}) // Strings always encode.
		if got := URLs(string(text)); !json.Valid([]byte(got)) {
			t.Errorf("%s became %s", text, got)
		}
	})
}
