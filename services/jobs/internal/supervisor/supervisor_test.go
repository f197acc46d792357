package supervisor

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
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
	log := newJournal(keptBytes)
	copyOutput(source, nil, log) // It returns although the pipe is still open.
	if got := string(log.state.Output); got != "the last line" {
		t.Errorf("got %q", got)
	}
}

func TestAnEntrypointGetsAnAddressOfTheOwnersPortThatItsMachineReaches(t *testing.T) {
	t.Parallel()
	// That address is reserved for documentation, so no machine has it.
	const loopback, elsewhere = "http://127.0.0.1:8265", "2001:db8::1"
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

func TestALogIsTheSameTextHoweverTheOutputIsCut(t *testing.T) {
	t.Parallel()
	const mark = `{"mobula_mark":"x"}`
	const output, want = "\x1e:a é€😀\n" + mark + mark + "\n{}\n\x1e:b\x1e c\xffd\n\xf0", " \x1e:a é€😀\n " + mark +
		mark + "\n{}\n \x1e:b\x1e c\ufffdd\n\ufffd"
	rapid.Check(t, func(t *rapid.T) {
		var log strings.Builder
		var f textFilter
		for rest := output; rest != ""; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "bytes")
			log.WriteString(f.convert([]byte(rest[:n])))
			rest = rest[n:]
		}
		if got := log.String() + f.rest(); got != want {
			t.Fatalf("got %q", got)
		}
	})
}

func TestEachOwnerReadsTheLogWithoutAGap(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const limit = 16
		writes := rapid.SliceOfN(rapid.StringMatching("[a-z]{0,20}"), 0, 30).Draw(t, "writes")
		j, want := newJournal(limit), strings.Join(writes, "")
		go func() {
			for _, text := range writes {
				j.write(text)
			}
			j.note(Report{End: new(End)})
		}()
		faults := rapid.SliceOf(rapid.SampledFrom([]string{"", "lost answer", "takeover"})).Draw(t, "faults")
		var c Cursor
		for seen := int64(0); ; {
			r, err := j.read(t.Context(), c)
			if err != nil || r.Offset > seen || c.Offset > 0 && r.Offset != c.Offset ||
				!strings.HasPrefix(want[r.Offset:], string(r.Output)) {
				t.Fatalf("at %+v: %+v, %v", c, r, err)
			}
			if _, err := j.read(t.Context(),
				Cursor{Takeovers: c.Takeovers - 1, Offset: 1000}); !errors.Is(err, errReplaced) {
				t.Fatalf("an earlier owner: %v", err)
			}
			fault := ""
			if len(faults) > 0 {
				fault, faults = faults[0], faults[1:]
			}
			if fault == "lost answer" {
				continue
			}
			c.Offset, c.Changes = r.Offset+int64(len(r.Output)), r.Changes
			switch seen = max(seen, c.Offset); {
			case fault == "takeover":
				c = Cursor{Takeovers: c.Takeovers + 1}
			case r.End != nil && (int(c.Offset) != len(want) || len(j.state.Output) > limit+20):
				t.Fatalf("the end comes at %d of %d bytes, of which %d are kept", c.Offset, len(want),
					len(j.state.Output))
			case r.End != nil:
				return
			}
		}
	})
}
