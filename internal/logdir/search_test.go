package logdir

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

func anyLog(string) (int64, bool) { return 0, true }

// texts repeats a search until there are no more results, and returns the lines and the cursor.
func texts(t rapid.TB, d *Dir, q Search) (lines []string, through int64) {
	for {
		found, err := d.Search(context.Background(), q)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range found.Lines {
			lines = append(lines, l.Text)
		}
		if q.After = found.Through; !found.More || q.Newest {
			return lines, found.Through
		}
	}
}

func TestASearchFindsWhatAListOfAllLinesHas(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		d, err := Open(t.TempDir(), Limits{searchBytes: rapid.SampledFrom([]int{1, 0}).Draw(rt, "budget")})
		if err != nil {
			rt.Fatal(err)
		}
		q := Search{
			Log:   anyLog,
			Job:   rapid.SampledFrom([]string{"", "j0"}).Draw(rt, "job"),
			Task:  rapid.SampledFrom([]string{"", "t1"}).Draw(rt, "task"),
			Text:  rapid.SampledFrom([]string{"", "É1"}).Draw(rt, "text"),
			Lines: rapid.IntRange(1, 5).Draw(rt, "lines"),
			Bytes: rapid.SampledFrom([]int{8, 1 << 20}).Draw(rt, "bytes"),
		}
		var files []*File
		for i := range 3 {
			files = append(files, d.CreateTimed(fmt.Sprint("log", i), fmt.Sprint("j", i%2)))
			rt.Cleanup(func() { _ = files[i].Close() })
		}
		var want, followed []string
		var cursor int64
		for n := range rapid.IntRange(0, 20).Draw(rt, "writes") {
			i, task := rapid.IntRange(0, 2).Draw(rt, "log"),
				rapid.SampledFrom([]string{"", "t1", "t2"}).Draw(rt, "writer")
			batch := TaskMark(task, "f")
			for k := range rapid.IntRange(1, 3).Draw(rt, "batch") {
				line := fmt.Sprintf("é%d of %d", k, n)
				if batch = AppendLine(batch, []byte(line)); (q.Job == "" || i%2 == 0) &&
					(q.Task == "" || q.Task == task) && (q.Text == "" || k == 1) {
					want = append(want, line)
				}
			}
			if _, err := files[i].Write(batch); err != nil {
				rt.Fatal(err)
			}
			if rapid.Bool().Draw(rt, "poll") {
				poll := q
				poll.After = cursor
				var lines []string
				lines, cursor = texts(rt, d, poll)
				if followed = append(followed, lines...); !slices.Equal(followed, want) {
					rt.Fatalf("a follower has seen %q, want %q", followed, want)
				}
			}
		}
		if got, _ := texts(rt, d, q); !slices.Equal(got, want) {
			rt.Fatalf("found %q, want %q", got, want)
		}
		q.Newest = true
		got, _ := texts(rt, d, q)
		if len(got) > len(want) || !slices.Equal(got, want[len(want)-len(got):]) ||
			d.limits.searchBytes > 1 && q.Bytes > 8 && len(got) != min(q.Lines, len(want)) {
			rt.Fatalf("the newest lines are %q, of %q", got, want)
		}
	})
}

func TestAFollowerMissesNoLineOfConcurrentWriters(t *testing.T) {
	t.Parallel()
	const writers, each = 4, 500
	d, err := Open(t.TempDir(), Limits{FileBytes: 400 << 10}) // Each log has several blocks, and is rotated once.
	if err != nil {
		t.Fatal(err)
	}
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			f := d.CreateTimed(fmt.Sprint("log", w), "job")
			defer f.Close() //nolint:errcheck // The test has read what it wrote.
			for i := range each {
				if _, err := f.Write(fmt.Appendf(nil, "%d %d %s\n", w, i, strings.Repeat("x", 1000))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { writing.Wait(); close(done) }()
	q, next := Search{Log: anyLog, Job: "job", Lines: 100, Bytes: 1 << 20}, make([]int, writers)
	for last := false; !last; {
		select {
		case <-done:
			last = true
		default:
		}
		var lines []string
		lines, q.After = texts(t, d, q)
		for _, line := range lines {
			var w, i int
			if _, err := fmt.Sscan(line, &w, &i); err != nil || i != next[w] {
				t.Fatalf("line %d of writer %d came instead of line %d: %v", i, w, next[w], err)
			}
			next[w]++
		}
	}
	if slices.Min(next) != each {
		t.Errorf("the follower has seen %v lines, want %d of each", next, each)
	}
}

func TestTheOldFileIsReadWhileTheNewFileIsStillEmpty(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{"log" + oldSuffix: "\x1e:job j\n\x1e:time 1000\nfirst\n", "log": ""} {
		if err := os.WriteFile(dir+"/"+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d, err := Open(dir, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := texts(t, d, Search{Log: anyLog, Lines: 10, Bytes: 100}); !slices.Equal(got, []string{"first"}) {
		t.Errorf("a search found %q", got)
	}
	if page, err := d.Read(Query{Name: "log", Tail: 1}); err != nil || string(page.Data) != "first\n" {
		t.Errorf("the last line is %+v: %v", page, err)
	}
}

func TestStoredLogsAreSearchedAndOutputCannotForgeAMark(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"untimed": "\x1e:task aa f\nof an older version\n",
		"timed": "\x1e:job j\n\x1e:time 1000\nfirst\n\x1e:task aa f\nsecond\n\x1e:time damaged\nlost\n" +
			"\x1e:time 2000\nthird\nunfinished",
	} {
		if err := os.WriteFile(dir+"/"+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d, err := Open(dir, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	f := d.CreateTimed("new", "k")
	defer f.Close() //nolint:errcheck // The test has read what it wrote.
	if _, err := f.Write(AppendLine(AppendLine(nil, []byte("\x1e:job j")), []byte("of k"))); err != nil {
		t.Fatal(err)
	}
	found, err := d.Search(t.Context(), Search{Log: anyLog, Job: "j", Lines: 10, Bytes: 100})
	want := []Line{
		{1000, "timed", "j", "", "", "first"}, {1018, "timed", "j", "aa", "f", "second"},
		{2000, "timed", "j", "aa", "f", "third"},
	}
	if err != nil || !slices.Equal(found.Lines, want) {
		t.Errorf("found %+v, %v, want %+v", found, err, want)
	}
}

func TestTheFilesOfALogOfJSONLinesHaveOnlyJSONLines(t *testing.T) {
	t.Parallel()
	d := openDir(t, Limits{FileBytes: 300})
	f := d.CreateTimed("log", "j")
	defer f.Close() //nolint:errcheck // The test has read what it wrote.
	const source, forged = `a "b" <c> \ é`, MarkPrefix + `"job k"}`
	for range 3 {
		if _, err := f.Write(AppendLine(TaskMark("aa", source), []byte(forged))); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"log", "log" + oldSuffix} {
		text, err := os.ReadFile(d.file(name))
		if err != nil {
			t.Fatal(err)
		}
		for line := range bytes.Lines(text) {
			if !json.Valid(line) {
				t.Errorf("%s has the line %q", name, line)
			}
		}
	}
	found, err := d.Search(t.Context(), Search{Log: anyLog, Job: "j", Task: "aa", Lines: 10, Bytes: 1000})
	if err != nil || len(found.Lines) != 3 || found.Lines[2].Source != source || found.Lines[2].Text != " "+forged {
		t.Errorf("found %+v, %v", found, err)
	}
}
