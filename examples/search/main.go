// Search has the Go tasks of a semantic search service. They split documents into passages, and rank the passages that
// a model has found. README.md says how to run the service.
package main

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen -ts web .
//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen -ts web model.json

const (
	// A shorter paragraph is left out, because it says too little to be a result.
	passageWordsMin = 8
	// A passage gains this much if it contains every word of the query.
	keywordWeight = 0.2
)

// Passage is a paragraph of a document.
type Passage struct {
	File    string
	Heading string
	Text    string
}

// Match is a passage with its relevance to a query.
type Match struct {
	Passage Passage
	Score   float64
}

// Split returns the paragraphs of a Markdown document, without its blocks of code.
//
//mobula:remote
func Split(file, markdown string) []Passage {
	var passages []Passage
	var heading string
	var paragraph []string
	inCode := false
	for line := range strings.Lines(markdown + "\n\n") {
		line = strings.TrimSpace(line)
		isFence, isHeading := strings.HasPrefix(line, "```"), !inCode && strings.HasPrefix(line, "#")
		if line != "" && !isFence && !isHeading && !inCode {
			paragraph = append(paragraph, strings.Fields(line)...)
			continue
		}
		if len(paragraph) >= passageWordsMin {
			passages = append(passages, Passage{File: file, Heading: heading, Text: strings.Join(paragraph, " ")})
		}
		paragraph = nil
		if isFence {
			inCode = !inCode
		} else if isHeading {
			heading = strings.TrimLeft(line, "# ")
		}
	}
	return passages
}

// Rerank raises the scores of the matches that contain the query's own words, and returns the matches from best to
// worst.
//
//mobula:remote
func Rerank(query string, matches []Match) []Match {
	wanted := words(query)
	for i, match := range matches {
		present := words(match.Passage.Heading + " " + match.Passage.Text)
		for _, word := range wanted {
			if slices.Contains(present, word) {
				matches[i].Score += keywordWeight / float64(len(wanted))
			}
		}
	}
	slices.SortStableFunc(matches, func(a, b Match) int { return cmp.Compare(b.Score, a.Score) })
	return matches
}

func words(text string) []string {
	return strings.FieldsFunc(strings.ToLower(text), func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r)
	})
}

func main() { mobula.Takeover() }
