package metrics

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// fileBytesMax bounds how much of one report is read.
const fileBytesMax = 16 << 20

// The kinds of metrics that a program may report.
const counter, gauge, histogram = "counter", "gauge", "histogram"

// report holds the metrics of one process since its start. Its file is the JSON object {"worker": …, "metrics": […]}.
type report struct {
	worker  string // in hexadecimal; empty for a driver
	metrics []*reported
}

// reported is one metric of a report.
type reported struct {
	Name   string   `json:"name"`
	Kind   string   `json:"kind"`
	Help   string   `json:"help"`
	Tags   []string `json:"tags"`             // their names
	Bounds numbers  `json:"bounds,omitempty"` // upper ones of a histogram's buckets, but for the last
	Series []struct {
		Tags []string `json:"tags"`
		// Values is one number; for a histogram the counts between the boundaries, and the sum of all that was
		// observed.
		Values numbers `json:"values"`
	} `json:"series"`
}

// numbers is a list of numbers. JSON has no numbers that are not finite, so a report has the strings "nan", "inf" and
// "-inf" for them.
type numbers []float64

// UnmarshalJSON implements json.Unmarshaler.
func (n *numbers) UnmarshalJSON(text []byte) error {
	var items []json.RawMessage
	if err := json.Unmarshal(text, &items); err != nil {
		return err
	}
	*n = make(numbers, len(items))
	for i, item := range items {
		var err error
		if (*n)[i], err = strconv.ParseFloat(strings.Trim(string(item), `"`), 64); err != nil {
			return fmt.Errorf("%.40s is not a number", item)
		}
	}
	return nil
}

// readReport returns the valid metrics of a report. If some metrics are malformed or lie beyond fileBytesMax, it also
// returns an error.
func readReport(name string) (report, error) {
	var r report
	f, err := os.Open(name)
	if err != nil {
		return r, err
	}
	defer func() { _ = f.Close() }()
	limited := &io.LimitedReader{R: f, N: fileBytesMax}
	if err = r.decode(json.NewDecoder(limited)); err != nil && limited.N == 0 {
		err = fmt.Errorf("the report is longer than %d bytes; use fewer or shorter tag values", fileBytesMax)
	}
	return r, err
}

// decode reads the report one metric at a time, so that a bad metric does not affect the others.
func (r *report) decode(d *json.Decoder) error {
	if err := expect(d, '{'); err != nil {
		return err
	}
	var malformed error
	for d.More() {
		key, err := d.Token()
		switch {
		case err != nil:
		case key == "worker":
			err = d.Decode(&r.worker)
		case key == "metrics":
			err = r.decodeMetrics(d, &malformed)
		default:
			err = d.Decode(new(json.RawMessage))
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(malformed, expect(d, '}'))
}

// decodeMetrics reads the list of metrics. It skips a malformed metric and stores the reason in malformed.
func (r *report) decodeMetrics(d *json.Decoder, malformed *error) error {
	if err := expect(d, '['); err != nil {
		return err
	}
	for d.More() {
		var text json.RawMessage
		if err := d.Decode(&text); err != nil {
			return err
		}
		m := new(reported)
		if err := m.parse(text); err != nil {
			*malformed = fmt.Errorf("metric %.100q: %w", m.Name, err)
			continue
		}
		r.metrics = append(r.metrics, m)
	}
	return expect(d, ']')
}

// expect reads a delimiter.
func expect(d *json.Decoder, want json.Delim) error {
	got, err := d.Token()
	if err == nil && got != want {
		return fmt.Errorf("want %v in the report's JSON", want)
	}
	return err
}

// parse decodes and checks one metric.
func (m *reported) parse(text []byte) error {
	if err := json.Unmarshal(text, m); err != nil {
		return err
	}
	if !metricNames.MatchString(m.Name) || !slices.Contains([]string{counter, gauge, histogram}, m.Kind) {
		return errors.New("the name or the kind is not valid")
	}
	width := 1
	if m.Kind == histogram {
		width = len(m.Bounds) + 2
	}
	for _, s := range m.Series {
		if len(s.Tags) != len(m.Tags) || len(s.Values) != width {
			return errors.New("a series has the wrong number of tags or values")
		}
	}
	return nil
}

var metricNames = regexp.MustCompile(`^[a-zA-Z_:][a-zA-Z0-9_:]*$`)
