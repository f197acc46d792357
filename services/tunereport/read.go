package tunereport

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
)

const (
	lineBytesMax = 64 << 20
	textRunesMax = 200
)

// bookkeeping lists the numbers that are added to every result and make no curve.
var bookkeeping = []string{
	"timestamp", "training_iteration", "pid", "time_this_iter_s", "time_total_s", "time_since_restore",
	"iterations_since_restore",
}

// Read reads the directory of an experiment, which may be running. Its trials are those of journal.jsonl, or, in a
// directory that Ray has written, the subdirectories with a params.json.
func Read(dir string) (*Experiment, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	e := &Experiment{Name: filepath.Base(dir)}
	if err := e.readJournal(dir); err != nil {
		return nil, err
	}
	if len(e.Trials) == 0 {
		if err := e.findTrials(dir); err != nil {
			return nil, err
		}
	}
	for i := range e.Trials {
		if err := e.Trials[i].read(); err != nil {
			return nil, err
		}
	}
	e.Metrics = metricsOf(e.Trials)
	return e, nil
}

func (e *Experiment) readJournal(dir string) error {
	index := map[string]int{}
	return eachLine(filepath.Join(dir, "journal.jsonl"), func(event map[string]any) {
		text := func(key string) string {
			s, _ := event[key].(string)
			return s
		}
		i, known := index[text("id")]
		switch kind := text("event"); {
		case kind == "experiment":
			e.Metric, e.Mode, e.Trials = text("metric"), text("mode"), nil
			clear(index)
		case kind == "trial" && !known && filepath.IsLocal(text("directory")):
			index[text("id")] = len(e.Trials)
			e.Trials = append(e.Trials, Trial{
				Name: cmp.Or(text("name"), text("trainable")+"_"+text("id")),
				dir:  filepath.Join(dir, text("directory")),
			})
		case kind == "status" && known:
			e.Trials[i].Status = text("status")
		}
	})
}

func (e *Experiment) findTrials(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if _, err := os.Stat(filepath.Join(dir, entry.Name(), "params.json")); err == nil {
			e.Trials = append(e.Trials, Trial{Name: entry.Name(), dir: filepath.Join(dir, entry.Name())})
		}
	}
	if len(e.Trials) == 0 {
		return fmt.Errorf("%s has no trials: give the directory of one experiment, such as ~/ray_results/NAME", dir)
	}
	return nil
}

func (t *Trial) read() error {
	t.Config, t.Curves = map[string]any{}, map[string]*Curve{}
	params, err := os.ReadFile(filepath.Join(t.dir, "params.json"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	flatten("", decode(params), func(name string, value any) {
		if _, number := value.(float64); !number {
			value = fmt.Sprintf("%.*s", textRunesMax, fmt.Sprint(cmp.Or[any](value, "None")))
		}
		t.Config[name] = value
	})
	return eachLine(filepath.Join(t.dir, "result.json"), func(result map[string]any) {
		t.Results++
		delete(result, "config")
		flatten("", result, t.add)
	})
}

func (t *Trial) add(name string, value any) {
	y, number := value.(float64)
	curve := t.Curves[name]
	switch {
	case number && !slices.Contains(bookkeeping, name):
		if curve == nil {
			curve = &Curve{}
			t.Curves[name] = curve
		}
		curve.add(t.Results, y)
	case curve != nil:
		curve.Diverged = true
	}
}

func flatten(prefix string, object map[string]any, leaf func(name string, value any)) {
	for key, value := range object {
		if inner, ok := value.(map[string]any); ok {
			flatten(prefix+key+"/", inner, leaf)
		} else {
			leaf(prefix+key, value)
		}
	}
}

// eachLine calls f with the object of each line. A missing file has none, and a line that was cut off is passed over.
func eachLine(path string, f func(map[string]any)) error {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, lineBytesMax)
	for lines.Scan() {
		if object := decode(lines.Bytes()); object != nil {
			f(object)
		}
	}
	if err := cmp.Or(lines.Err(), file.Close()); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

// decode returns a JSON object as Python writes it, with NaN and the infinities as texts; nil for anything else.
func decode(data []byte) map[string]any {
	if bytes.Contains(data, []byte("NaN")) || bytes.Contains(data, []byte("Infinity")) {
		data = textOrNotFinite().ReplaceAll(data, []byte(`"$1$2"`))
	}
	var object map[string]any
	if json.Unmarshal(data, &object) != nil {
		return nil
	}
	return object
}

var textOrNotFinite = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`"((?:[^"\\]|\\.)*)"|(NaN|-?Infinity)`)
})
