package dashboard

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/services/dashboard/internal/login"
)

// ErrNotServed says that a node serves no dashboard.
var ErrNotServed = errors.New("the node serves no dashboard")

// Access has everything that is needed to use a dashboard. A node keeps it in its directory, where only its owner can
// read it. The Python and TypeScript clients read that file too.
type Access struct {
	// URL is the dashboard's address, without a final slash.
	URL string `json:"url"`
	// AllAddresses says that the dashboard also listens on the other addresses of its machine.
	AllAddresses bool `json:"allAddresses,omitempty"`
	// Token lets a script read and write, and ReadToken lets it only read. They are valid until the dashboard stops.
	Token     string `json:"token"`
	ReadToken string `json:"readToken"`
	// HistoryDir is the absolute path of the node's history directory, if it has one.
	HistoryDir string `json:"historyDir,omitempty"`
	// Notes are sentences for the user who started the dashboard, such as that its port was taken.
	Notes []string `json:"notes,omitempty"`
	// Announcement is the text that a program prints if it has started the node for itself. It has a link for one
	// login, and the notes.
	Announcement string `json:"announcement"`
}

// ReadAccess returns the access to the dashboard of the node in a directory. It fails with ErrNotServed if there is
// none.
func ReadAccess(nodeDir string) (Access, error) {
	var a Access
	text, err := os.ReadFile(filepath.Join(nodeDir, dashboardconfig.AccessFile))
	if errors.Is(err, fs.ErrNotExist) {
		return a, ErrNotServed
	}
	if err == nil {
		err = json.Unmarshal(text, &a)
	}
	if err != nil {
		return a, fmt.Errorf("read the dashboard's address: %w", err)
	}
	return a, nil
}

// Link returns a new link that logs one browser in. The code follows "#", so browsers do not send it to proxies and
// their logs.
func (a Access) Link(readOnly bool) string {
	token := a.Token
	if readOnly {
		token = a.ReadToken
	}
	return a.URL + "/#code=" + login.NewCode(token)
}

// announcement returns the Announcement for the node in a directory.
func (a Access) announcement(nodeDir string) string {
	lines := []string{
		"Mobula's dashboard: " + a.Link(false),
		"The link works once. For another, run: mobula dashboard --address " + nodeDir,
	}
	return strings.Join(append(lines, a.Notes...), "\n") + "\n"
}

// write stores the access atomically.
func (a Access) write(path string) error {
	text, err := json.Marshal(a)
	if err != nil {
		return err
	}
	if err = os.WriteFile(path+".new", append(text, '\n'), 0o600); err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		return fmt.Errorf("write the dashboard's address: %w", err)
	}
	return nil
}

// RedirectPage returns an HTML page that sends a browser on to a link.
func RedirectPage(link string) []byte {
	const page = `<!doctype html>
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url=%[1]s">
<title>Mobula</title>
<a href="%[1]s">Open the dashboard</a>
`
	return fmt.Appendf(nil, page, html.EscapeString(link))
}
