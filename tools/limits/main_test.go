package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestFiguresComeFromTheMarkedConstants(t *testing.T) {
	t.Parallel()
	repository := fstest.MapFS{
		"agent/a.go": {Data: []byte("const wait = 2 * time.Minute // limits.md: wait\n" +
			"const longest int64 = 60 * wait // limits.md: longest\n\tRows: 1 << 20, // limits.md: rows\n")},
		"clients/b.py":      {Data: []byte("_WAIT = 120.0  # limits.md: wait\nSHARE = 0.07  # limits.md: share\n")},
		"clients/c.ts":      {Data: []byte("export const BYTES = 1000 << 10; // limits.md: bytes\n")},
		"clients/dist/c.ts": {Data: []byte("export const BYTES = 1; // limits.md: bytes\n")},
	}
	page, err := render("{{duration .wait}}; {{duration .longest}}; {{number .rows}}; {{percent .share}}; "+
		"{{size .bytes}}; {{size (sub .bytes 1)}}; {{duration (add .wait 1)}}", repository)
	const want = "two minutes; two hours; 1,048,576; 7%; 1,000 KiB; 1,023,999 bytes; 121 seconds"
	if err != nil || string(page) != want {
		t.Errorf("got %q, %v, want %q", page, err, want)
	}
}

func TestCodeThatDisagreesWithTheTemplateIsRefused(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]string{
		"a = 1":                 `no entry for key "x"`,
		"a = 1 // limits.md: y": "does not use it",
		"a = 1 // limits.md: x\nb = 2 // limits.md: x": "another constant for x is 1",
		"a = b // limits.md: x":                        "may use only numbers",
		"// limits.md: x":                              "does not define a constant",
	} {
		_, err := render("{{number .x}}", fstest.MapFS{"agent/a.go": {Data: []byte(code)}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", code, err, want)
		}
	}
}
