// Package tunereport renders the directory of a hyperparameter search as one HTML page, with the trials' curves, a
// parallel-coordinates plot and a table. The page contains its data and its script, and needs no network.
package tunereport

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

var (
	//go:embed page.html
	page string
	//go:embed page.js
	script string
)

// Experiment is what the page shows.
type Experiment struct {
	Name string `json:"name"`
	// Metrics are the names of all curves, sorted.
	Metrics []string `json:"metrics"`
	// Metric is the one that the page opens with, and Mode says whether it is best at its "min" or its "max".
	Metric string  `json:"metric"`
	Mode   string  `json:"mode"`
	Trials []Trial `json:"trials"`
}

// Trial is one configuration and its results.
type Trial struct {
	Name   string `json:"name"`
	Status string `json:"status"`
	// Config has numbers and texts, by paths such as "model/layers".
	Config  map[string]any    `json:"config"`
	Results int               `json:"results"`
	Curves  map[string]*Curve `json:"curves"`

	dir string
}

// Choose sets the initial metric and mode. An empty argument keeps the experiment's value, or guesses one from the
// names.
func (e *Experiment) Choose(metric, mode string) error {
	if metric != "" && !slices.Contains(e.Metrics, metric) {
		return fmt.Errorf("no trial has reported %q, only %q", metric, e.Metrics)
	}
	if metric == "" && !slices.Contains(e.Metrics, e.Metric) && len(e.Metrics) > 0 {
		metric = e.Metrics[0]
	}
	if metric != "" && metric != e.Metric {
		e.Metric, e.Mode = metric, ""
	}
	if mode != "" {
		e.Mode = mode
	}
	return nil
}

// WriteHTML writes the page.
func (e *Experiment) WriteHTML(w io.Writer) error {
	// Marshal escapes angle brackets, so no text of the user's can end the element; the script shows all of it as text.
	data, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("encode the results: %w", err)
	}
	_, err = strings.NewReplacer("{{data}}", string(data), "{{script}}", script).WriteString(w, page)
	return err
}

func metricsOf(trials []Trial) []string {
	names := map[string]*Curve{}
	for _, t := range trials {
		maps.Copy(names, t.Curves)
	}
	return slices.Sorted(maps.Keys(names))
}

// pointsMax bounds the points of a curve, and so the size of the page: a plot is not many more pixels wide.
const pointsMax = 200

// Curve is the course of one metric of a trial.
type Curve struct {
	// Points are pairs of the number of a result and a finite value: evenly spaced ones, and the last.
	Points [][2]float64 `json:"points"`
	// Diverged says that the last value was not finite.
	Diverged bool `json:"diverged"`

	seen     int
	halvings int
	loose    bool // the last point is there only because it is the last
}

func (c *Curve) add(x int, y float64) {
	if c.loose {
		c.Points = c.Points[:len(c.Points)-1]
	}
	if len(c.Points) == pointsMax {
		for i := range pointsMax / 2 {
			c.Points[i] = c.Points[2*i]
		}
		c.Points = c.Points[:pointsMax/2]
		c.halvings++
	}
	c.Points = append(c.Points, [2]float64{float64(x), y})
	c.loose, c.Diverged = c.seen%(1<<c.halvings) != 0, false
	c.seen++
}
