package labels

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Check returns an error for the first malformed condition, in the order of the labels. Meets would treat such a
// condition as a value that no node has.
func Check(conditions map[string]string) error {
	for _, label := range slices.Sorted(maps.Keys(conditions)) {
		if !isWord(label) {
			return fmt.Errorf("the label %.100q must not be empty, and must have no white space and none of %s", label,
				operators)
		}
		if expression := conditions[label]; !isExpression(expression) {
			return fmt.Errorf("the label %.100q has the condition %.100q, but a condition is value, "+
				"in(a,b) or exists(), with an optional ! before it", label, expression)
		}
	}
	return nil
}

// operators are the characters that have a meaning in a selector.
const operators = "!(),="

func isWord(text string) bool { return text != "" && !strings.ContainsAny(text, operators+" \t\r\n") }

func isExpression(text string) bool {
	positive := strings.TrimPrefix(text, "!")
	if list, isCall := strings.CutPrefix(positive, "in("); isCall {
		list, closed := strings.CutSuffix(list, ")")
		return closed && !slices.ContainsFunc(strings.Split(list, ","), func(value string) bool {
			return !isWord(strings.TrimSpace(value))
		})
	}
	return text == "" || positive == "exists()" || isWord(positive)
}
