package dashboard

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	_ "embed" // for the built pages
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
)

// The built pages. They are committed, so that building Mobula needs no Node.js.
var (
	//go:embed web/dist/index.html
	indexHTML string
	//go:embed web/dist/app.js
	appScript string
	//go:embed web/dist/app.css
	appStyle string
)

// asset is one of the built files.
type asset struct {
	contentType   string
	text, gzipped string
	hash          string
}

// assets holds the files by name. They are compressed when the first page is opened.
var assets = sync.OnceValue(func() map[string]asset {
	return map[string]asset{
		"index.html": newAsset("text/html; charset=utf-8", indexHTML),
		"app.js":     newAsset("text/javascript; charset=utf-8", appScript),
		"app.css":    newAsset("text/css; charset=utf-8", appStyle),
	}
})

func newAsset(contentType, text string) asset {
	var gzipped bytes.Buffer
	w := gzip.NewWriter(&gzipped)
	_, _ = io.WriteString(w, text) // Writing to a buffer does not fail.
	_ = w.Close()
	return asset{
		contentType: contentType,
		text:        text,
		gzipped:     gzipped.String(),
		hash:        fmt.Sprintf("%.12x", sha256.Sum256([]byte(text))),
	}
}

// serveAsset serves a built file. The files say nothing about the cluster, so they need no login.
func serveAsset(w http.ResponseWriter, r *http.Request) {
	_, name := path.Split(r.URL.Path)
	if name == "" {
		name = "index.html"
	}
	a, ok := assets()[name]
	if !ok || r.Method != http.MethodGet && r.Method != http.MethodHead {
		writeError(w, r, gateway.Errorf(gateway.NotFound,
			"The dashboard has no page %.100q. Its address ends with a slash.", r.URL.Path))
		return
	}
	h, content := w.Header(), a.text
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		content = a.gzipped
	}
	h.Set("Content-Type", a.contentType)
	h.Set("Vary", "Accept-Encoding")
	h.Set("Cache-Control", "no-cache") // The names are the same in all versions, so a browser must compare the ETag.
	h.Set("ETag", `W/"`+a.hash+`"`)
	http.ServeContent(w, r, name, time.Time{}, strings.NewReader(content))
}
