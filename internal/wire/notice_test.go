package wire

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestANoticeShowsJSONLinesUnchangedAndHidesSourceMarks(t *testing.T) {
	t.Parallel()
	got := NoticeText(&mobulav1.Notice{
		Kind:   mobulav1.Notice_KIND_STDOUT,
		Source: "/bin/p",
		Pid:    7,
		Lines:  []string{SourceMark + "f", `{"a":1}`, `{"a"`},
	})
	if want := `{"a":1}` + "\n" + `(p pid=7) {"a"` + "\n"; got != want {
		t.Errorf("the text is %q, want %q", got, want)
	}
}
