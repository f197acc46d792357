package tune

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

const journalFile = "journal.jsonl"

// journal writes the directory of an experiment in the form that Python's mobula.tune has (_journal.py). Without a
// directory it writes nothing. Each line is one write to the end of a file, so goroutines need no lock.
type journal struct{ dir string }

type object = map[string]any

func openJournal(dir, mode string, seed uint64) (journal, error) {
	if _, err := os.Stat(filepath.Join(dir, journalFile)); dir != "" && err == nil {
		return journal{}, fmt.Errorf("%s has the results of another experiment", dir)
	}
	j := journal{dir}
	return j, j.add(journalFile, object{
		"event": "experiment", "format": 1, "metric": "score", "mode": mode, "seed": seed,
	})
}

func trialName(number int) string { return fmt.Sprintf("trial_%05d", number) }

func (j journal) begin(number int, config any) error {
	name, params := trialName(number), j.fields(config)
	return cmp.Or(
		j.add(name+"/params.json", params),
		j.add(journalFile, object{
			"event":     "trial",
			"id":        name,
			"trainable": "trial",
			"name":      name,
			"tag":       name,
			"searched":  params,
			"directory": name,
		}),
	)
}

func (j journal) result(number, step int, score float64, result any) error {
	row := j.fields(result)
	row["training_iteration"], row["trial_id"], row["score"] = step, trialName(number), nil
	if finite(score) {
		row["score"] = score
	}
	return j.add(trialName(number)+"/result.json", row)
}

func (j journal) end(number int, failure error) error {
	event := object{"event": "status", "id": trialName(number), "status": "TERMINATED", "failures": 0}
	if failure == nil {
		return j.add(journalFile, event)
	}
	event["status"], event["failures"] = "ERROR", 1
	return cmp.Or(j.write(trialName(number)+"/error.txt", fmt.Appendf(nil, "%+v\n", failure)),
		j.add(journalFile, event))
}

// fields returns a struct or a map as JSON has it. Anything else is one field "value": its text, if JSON has no form
// for it, as for NaN.
func (j journal) fields(value any) object {
	if j.dir == "" {
		return object{}
	}
	data, err := json.Marshal(value)
	if err != nil {
		return object{"value": fmt.Sprintf("%+v", value)}
	}
	var found object
	if json.Unmarshal(data, &found) != nil || found == nil {
		return object{"value": value}
	}
	return found
}

func (j journal) add(name string, line object) error {
	data, err := json.Marshal(line)
	if err != nil {
		return fmt.Errorf("encode a line of %s: %w", name, err)
	}
	return j.write(name, append(data, '\n'))
}

func (j journal) write(name string, data []byte) error {
	if j.dir == "" {
		return nil
	}
	path := filepath.Join(j.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	//nolint:gosec // results are for the group to read, as with TensorBoard
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	_, err = f.Write(data)
	return cmp.Or(err, f.Close())
}
