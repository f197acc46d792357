// Package scrape reads metrics in tests with Prometheus' own parser.
package scrape

import (
	"fmt"
	"maps"
	"math"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Parse returns the metrics of a page by name. Besides the parser's checks it makes those of a Prometheus server and
// its queries: no series appears twice, and the buckets of a histogram increase up to +Inf.
func Parse(text string) (map[string]*dto.MetricFamily, error) {
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		return nil, err
	}
	for name, family := range families {
		seen := make(map[string]bool)
		for _, m := range family.GetMetric() {
			labels := make(model.LabelSet)
			for _, l := range m.GetLabel() {
				labels[model.LabelName(l.GetName())] = model.LabelValue(l.GetValue())
			}
			maps.DeleteFunc(labels, func(_ model.LabelName, value model.LabelValue) bool { return value == "" })
			if seen[labels.String()] {
				return nil, fmt.Errorf("the series %s%s appears twice", name, labels)
			}
			seen[labels.String()] = true
			if h := m.GetHistogram(); h != nil && !increasing(h) {
				return nil, fmt.Errorf("the buckets of %s%s do not increase up to +Inf: %v", name, labels, h)
			}
		}
	}
	return families, nil
}

// increasing reports whether the buckets are in order and the last bucket has all observations.
func increasing(h *dto.Histogram) bool {
	bound, count := math.Inf(-1), uint64(0)
	for _, b := range h.GetBucket() {
		if !(b.GetUpperBound() > bound) || b.GetCumulativeCount() < count {
			return false
		}
		bound, count = b.GetUpperBound(), b.GetCumulativeCount()
	}
	return math.IsInf(bound, 1) && count == h.GetSampleCount()
}
