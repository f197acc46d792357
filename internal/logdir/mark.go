package logdir

import (
	"bytes"
	"encoding/json"
	"strconv"
)

const (
	// MarkPrefix begins a mark, which is a line that only this package interprets. A mark is a JSON object, so a log of
	// JSON lines stays valid.
	MarkPrefix = `{"mobula_mark":`
	// oldMarkPrefix begins such a line in the logs of earlier versions.
	oldMarkPrefix = "\x1e:"
)

// appendMark appends a mark and its newline.
func appendMark(lines []byte, text string) []byte {
	quoted, _ := json.Marshal(text) //nolint:errchkjson // Every string can be encoded.
	return append(append(append(lines, MarkPrefix...), quoted...), "}\n"...)
}

// markOf returns the text of a mark, and reports whether the line is a mark. The text of a damaged mark is empty.
func markOf(line []byte) (string, bool) {
	line = bytes.TrimSuffix(line, []byte{'\n'})
	if quoted, ok := bytes.CutPrefix(line, []byte(MarkPrefix)); ok {
		// Unquote supports all escapes that appendMark writes.
		text, _ := strconv.Unquote(string(bytes.TrimSuffix(quoted, []byte{'}'})))
		return text, true
	}
	if text, ok := bytes.CutPrefix(line, []byte(oldMarkPrefix)); ok {
		return string(text), true
	}
	return "", false
}

// AppendLine appends a line of output and its newline. A line that looks like a mark is indented, so that it stays
// text.
func AppendLine(lines, line []byte) []byte {
	if _, isMark := markOf(line); isMark {
		lines = append(lines, ' ')
	}
	return append(append(lines, line...), '\n')
}

// TaskMark returns the mark that attributes the following lines to a task with the given name. An empty task means that
// they belong to no task.
func TaskMark(task, name string) []byte {
	if task == "" {
		task = "-"
	}
	return appendMark(nil, "task "+task+" "+name)
}
