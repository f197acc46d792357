package supervisor

import (
	"errors"
	"os"
	"testing"
	"time"
)

func TestOutputSurvivesAStallBeyondTheDeadline(t *testing.T) {
	t.Parallel()
	source, output, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(source.Close(), output.Close()) })
	_, err = output.WriteString("the last line")
	if err := errors.Join(err, source.SetReadDeadline(time.Unix(1, 0))); err != nil {
		t.Fatal(err)
	}
	reports := make(chan Report, 1)
	copyOutput(source, nil, reports) // It returns although the pipe is still open.
	close(reports)
	if got := string((<-reports).Output); got != "the last line" {
		t.Errorf("got %q", got)
	}
}
