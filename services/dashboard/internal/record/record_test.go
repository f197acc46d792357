package record

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mobula-dev/mobula/internal/id"
)

// small is a record with one call of each kind.
const small = `{"format":"mobula-job-record","version":1,"job":"0100000000000000000000000000000a","mobula":"v1","updatedUnixMs":5,"complete":true,"notes":[],"callCount":2}
{"method":"ListJobs","request":{},"response":{"total":"1"}}
{"method":"ReadLog","request":{"pid":3},"error":{"code":"not_found","message":"no <log>"}}
`

func mustRead(t *testing.T, text string) *Record {
	t.Helper()
	r, err := Read(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestARecordIsWrittenAsItWasRead(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		small, "\uFEFF" + small, strings.ReplaceAll(small, "\n", "\r\n"),
		"\n" + strings.ReplaceAll(small, "\n", "\n\n"), strings.TrimSpace(small),
	} {
		var written strings.Builder
		if err := mustRead(t, text).Write(&written); err != nil || written.String() != small {
			t.Errorf("%q is written as %q, %v", text, written.String(), err)
		}
	}
}

func TestATruncatedRecordKeepsItsWholeCallsAndSaysSo(t *testing.T) {
	t.Parallel()
	for n := range len(small) - 1 {
		r, err := Read(strings.NewReader(small[:n]))
		switch calls := strings.Count(small[:n+1], "\n") - 1; {
		case calls < 0:
			if err == nil || !strings.Contains(err.Error(), "truncated") && n > 0 {
				t.Errorf("%d bytes: got %v", n, err)
			}
		case err != nil || len(r.Calls) != calls || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "truncated"):
			t.Errorf("%d bytes: got %+v, %v; want %d calls and a note", n, r, err, calls)
		}
	}
}

func TestADamagedCallIsSkipped(t *testing.T) {
	t.Parallel()
	for _, damage := range []string{`{"total":"1`, `null`, `[]`} {
		r := mustRead(t, strings.Replace(small, `{"total":"1"}`, damage, 1))
		if len(r.Calls) != 1 || r.Calls[0].Method != "ReadLog" || len(r.Notes) != 1 {
			t.Errorf("%s: got %+v", damage, r)
		}
	}
}

func TestOtherFilesAreRefusedWithTheReason(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":              "empty",
		"{}\n":          "not a job record",
		"\xff\xfe{\x00": "UTF-16",
		strings.Replace(small, `"version":1,"job":"`, `"version":2,"job":0,"x":"`, 1): "use a newer Mobula",
		strings.Replace(small, `"job":"01`, `"job":"../`, 1):                          "not a job's id",
		strings.Replace(small, `"complete":true`, `"complete":"yes"`, 1):              "damaged",
	} {
		if _, err := Read(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %v, want %q", text, err, want)
		}
	}
}

func TestADirectoryListsOnlyRecords(t *testing.T) {
	t.Parallel()
	dir, job := Dir(t.TempDir()), id.Job{1}
	for _, name := range []string{"notes.txt", ".writing-X", "job-1.jsonl", id.Job{2}.String()} {
		if err := os.WriteFile(string(dir)+"/"+name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(dir.path(id.Job{3}), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := dir.Save(job, mustRead(t, small)); err != nil {
		t.Fatal(err)
	}
	if entries, err := dir.List(); err != nil || len(entries) != 1 || entries[0].Job != job ||
		entries[0].SizeBytes != int64(len(small)) {
		t.Errorf("got %+v, %v", entries, err)
	}
}

// FuzzRead checks that whatever is read can be given to the pages, and is stored without a further change.
func FuzzRead(f *testing.F) {
	f.Add([]byte(small))
	f.Add([]byte(small[:len(small)-20]))
	f.Add([]byte(strings.Replace(small, `"notes":[]`, `"info":[1],"notes":null`, 1)))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := Read(bytes.NewReader(text))
		if err != nil {
			return
		}
		want, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		var stored strings.Builder
		if err := r.Write(&stored); err != nil {
			t.Fatal(err)
		}
		got, err := json.Marshal(mustRead(t, stored.String()))
		if diff := cmp.Diff(string(want), string(got)); err != nil || diff != "" {
			t.Errorf("%v\n%s", err, diff)
		}
	})
}
