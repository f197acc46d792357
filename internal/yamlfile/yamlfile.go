// Package yamlfile reads the YAML files whose content a command sends to a cluster as JSON: runtime environments, and
// the configuration of Serve.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"go.yaml.in/yaml/v3"
)

// Read returns the mapping in a file. Dates and keys are kept as strings, exactly as they are written, because JSON has
// no other form for them.
func Read(path string) (map[string]any, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	mapping, err := parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return mapping, nil
}

func parse(text []byte) (map[string]any, error) {
	var mapping map[string]any
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		var next map[string]any
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF) && mapping == nil:
			return nil, errors.New("the file is empty, but must have a mapping of keys to values")
		case errors.Is(err, io.EOF):
			return mapping, nil
		case err != nil && bytes.Contains(text, []byte("\n\t")):
			return nil, fmt.Errorf("%w (YAML is indented with spaces, and this file has tabs)", err)
		case err != nil:
			return nil, err
		}
		keepText(&document)
		switch err := document.Decode(&next); {
		case err != nil:
			return nil, fmt.Errorf("the file must have a mapping of keys to values: %w", err)
		case next != nil && mapping != nil:
			return nil, fmt.Errorf("line %d begins a second document, but the file may have only one", document.Line)
		case next != nil:
			mapping = next
		}
	}
}

// keepText tags dates and keys as strings.
func keepText(n *yaml.Node) {
	for i, child := range n.Content {
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		if child.Kind == yaml.ScalarNode && (child.Tag == "!!timestamp" || isKey && child.Tag != "!!merge") {
			child.Tag = "!!str"
		}
		keepText(child)
	}
}
