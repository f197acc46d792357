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

func TestAnEntrypointGetsAnAddressOfTheOwnersPortThatItsMachineReaches(t *testing.T) {
	t.Parallel()
	const loopback, elsewhere = "http://127.0.0.1:8265", "2001:db8::1" // That address is reserved for documentation, so no machine has it.
	for port, want := range map[Port]string{
		{URL: loopback, OwnerIP: "127.0.0.1"}:                   loopback,
		{URL: loopback, OwnerIP: elsewhere}:                     "",
		{URL: "http://localhost:8265", OwnerIP: elsewhere}:      "",
		{URL: loopback, OwnerIP: elsewhere, AllAddresses: true}: "http://[2001:db8::1]:8265",
		{URL: loopback, AllAddresses: true}:                     "",
		{URL: "http://head:8265", OwnerIP: elsewhere}:           "http://head:8265",
		{}: "",
	} {
		if got := port.urlHere(); got != want {
			t.Errorf("%+v: %q, want %q", port, got, want)
		}
	}
}
