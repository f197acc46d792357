package exposition

import (
	"slices"
	"strconv"
	"strings"
)

// renamedPrefix is put before the name of a label that is taken. Prometheus renames a scraped label in the same way.
const renamedPrefix = "exported_"

// SeriesKey returns a key that is equal for two lists of labels if Prometheus treats them as the same series. The order
// of the labels does not matter, and a label with an empty value is the same as no label.
func SeriesKey(labels []Label) string {
	pairs := make([]string, 0, len(labels))
	for _, l := range labels {
		if l.Value != "" {
			pairs = append(pairs, strconv.Quote(l.Name)+strconv.Quote(l.Value))
		}
	}
	slices.Sort(pairs)
	return strings.Join(pairs, "")
}

// ValidLabels returns the labels with valid and distinct names, none of which is reserved. A character that a name may
// not contain becomes "_". A name that is taken, or that begins with Prometheus' own prefix "__", gets the prefix
// "exported_". A name that needs no correction is kept in preference to a corrected name.
func ValidLabels(labels []Label, reserved ...string) []Label {
	valid := make([]Label, len(labels))
	taken := func(name string) bool {
		return strings.HasPrefix(name, "__") || slices.Contains(reserved, name) ||
			slices.ContainsFunc(valid, func(l Label) bool { return l.Name == name })
	}
	for i, l := range labels {
		valid[i].Value = validText(l.Value)
		if l.Name == validName(l.Name, false) && !taken(l.Name) {
			valid[i].Name = l.Name
		}
	}
	for i, l := range labels {
		if valid[i].Name != "" {
			continue
		}
		name := validName(l.Name, false)
		for taken(name) {
			name = renamedPrefix + name
		}
		valid[i].Name = name
	}
	return valid
}

// labels returns all labels of a series: the common labels, and then its own.
func (p *Page) labels(own []Label, reserved ...string) []Label {
	for _, l := range p.common {
		reserved = append(reserved, l.Name)
	}
	return slices.Concat(ValidLabels(p.common), ValidLabels(own, reserved...))
}

// metricName returns a valid name for a metric.
func metricName(name string) string { return validName(name, true) }

// validName replaces what a name may not contain with "_". Only the names of metrics may contain colons.
func validName(name string, colons bool) string {
	name = strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == ':' && colons {
			return r
		}
		return '_'
	}, name)
	if name == "" || '0' <= name[0] && name[0] <= '9' {
		return "_" + name
	}
	return name
}

// validText replaces bytes that are not UTF-8.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }
