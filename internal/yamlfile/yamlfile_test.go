package yamlfile

import (
	"encoding/json"
	"strings"
	"testing"
)

// files maps the content of a file to its JSON, or to words of its error.
var files = map[string]string{
	"base: &b {1: 2026-12-01}\nuse: {<<: *b, id: '0123', at: 1798283000123}": `"use":{"1":"2026-12-01","at":1798283000123,"id":"0123"}`,

	"\ufeff---\r\na: 1\r\n---\r\n": `{"a":1}`,
	"a: 1\n---\nb: 2":              "line 2 begins a second document",
	"a: 1\na: 2":                   "already defined",
	"a:\n\tb: 1":                   "has tabs",
	"# a comment":                  "is empty",
	"- a list":                     "must have a mapping",
	"word":                         "must have a mapping",
	"a: [":                         "line 1",
}

func TestAFileIsReadAsWrittenOrRefused(t *testing.T) {
	t.Parallel()
	for content, want := range files {
		mapping, err := parse([]byte(content))
		got, _ := json.Marshal(mapping) // An error leaves it empty.
		if err != nil {
			got = []byte(err.Error())
		}
		if !strings.Contains(string(got), want) {
			t.Errorf("%q gives %s, want %s", content, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for content := range files {
		f.Add([]byte(content))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if mapping, err := parse(text); (mapping == nil) == (err == nil) {
			t.Errorf("got %v and %v", mapping, err)
		}
	})
}
