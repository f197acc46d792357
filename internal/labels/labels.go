// Package labels decides whether the labels of a node meet the conditions of a task or an actor. A node uses it to
// check itself, and the control plane uses it to check all nodes.
//
// A condition is a label and an expression: "value", "!value", "in(a,b)", "!in(a,b)", "exists()" or "!exists()". A
// selector is a list of conditions in one string: "label=expression,label=expression".
package labels

import (
	"maps"
	"slices"
	"strings"
)

// Unmet returns the first condition, in the order of the labels, that a node's labels do not meet. It returns empty
// strings if they meet all conditions.
func Unmet(has, conditions map[string]string) (label, expression string) {
	for _, label := range slices.Sorted(maps.Keys(conditions)) {
		if !Meets(has, label, conditions[label]) {
			return label, conditions[label]
		}
	}
	return "", ""
}

// Meets reports whether a node's labels meet one condition.
func Meets(has map[string]string, label, expression string) bool {
	value, there := has[label]
	positive, negated := strings.CutPrefix(expression, "!")
	word, list, call := strings.Cut(strings.TrimSuffix(positive, ")"), "(")
	switch {
	case call && word == "exists":
		return there != negated
	case call && word == "in":
		in := there && slices.ContainsFunc(strings.Split(list, ","), func(v string) bool {
			return strings.TrimSpace(v) == value
		})
		return in != negated
	default:
		return (there && value == positive) != negated
	}
}

// Values returns the values that an expression lists, or nil if it also allows others.
func Values(expression string) []string {
	word, list, call := strings.Cut(strings.TrimSuffix(expression, ")"), "(")
	switch {
	case strings.HasPrefix(expression, "!") || call && word == "exists":
		return nil
	case call && word == "in":
		values := strings.Split(list, ",")
		for i, v := range values {
			values[i] = strings.TrimSpace(v)
		}
		return values
	default:
		return []string{expression}
	}
}

// Format returns conditions as a selector, in the order of their labels.
func Format(conditions map[string]string) string {
	words := slices.Sorted(maps.Keys(conditions))
	for i, label := range words {
		words[i] = label + "=" + conditions[label]
	}
	return strings.Join(words, ",")
}

// MeetsAny reports whether a node's labels meet all conditions of at least one of the selectors.
func MeetsAny(has map[string]string, selectors []string) bool {
	return slices.ContainsFunc(selectors, func(selector string) bool {
		for selector != "" {
			var condition string
			condition, selector = next(selector)
			if label, expression, _ := strings.Cut(condition, "="); !Meets(has, strings.TrimSpace(label), expression) {
				return false
			}
		}
		return true
	})
}

// next splits a selector after its first condition. A comma inside parentheses does not end the condition.
func next(selector string) (condition, rest string) {
	inside := false
	for i, r := range selector {
		switch r {
		case '(':
			inside = true
		case ')':
			inside = false
		case ',':
			if !inside {
				return selector[:i], selector[i+1:]
			}
		}
	}
	return selector, ""
}
