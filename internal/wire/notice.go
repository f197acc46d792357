package wire

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// SourceMark starts a line in which a Python or TypeScript worker announces the source of the following output. Such
// lines are not shown to users.
const SourceMark = "\x1e\x1emobula-source "

// NoticeText formats a notice for people, with each line prefixed by its source. A line that is a JSON object gets no
// prefix, so that programs can parse it.
func NoticeText(n *mobulav1.Notice) string {
	prefix := "mobula: "
	if n.GetKind() != mobulav1.Notice_KIND_WARNING {
		prefix = fmt.Sprintf("(%s pid=%d) ", filepath.Base(n.GetSource()), n.GetPid())
	}
	var b strings.Builder
	for _, line := range n.GetLines() {
		if strings.HasPrefix(line, SourceMark) {
			continue
		}
		if !strings.HasPrefix(line, `{"`) || !json.Valid([]byte(line)) {
			b.WriteString(prefix)
		}
		b.WriteString(line)
		b.WriteByte('\n')
	}
	return b.String()
}
