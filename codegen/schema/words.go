package schema

import (
	"strings"
	"unicode"
)

// Words splits an identifier into its words, in lower case: "OwnerID" is owner and id, "HTTPServer" http and server,
// "max_retries" max and retries.
func Words(name string) []string {
	var out []string
	var word []rune
	end := func() {
		if len(word) > 0 {
			out = append(out, strings.ToLower(string(word)))
			word = nil
		}
	}
	runes := []rune(name)
	for i, r := range runes {
		if r == '_' || r == '-' || r == '.' || r == ' ' || r == '$' {
			end()
			continue
		}
		if i > 0 && unicode.IsUpper(r) && begins(runes, i) {
			end()
		}
		word = append(word, r)
	}
	end()
	return out
}

// begins reports whether the capital letter at i begins a word. It does if the previous character is not a capital, or
// if a lower-case letter follows. A plural s, as in "IDs", does not count as such a letter.
func begins(runes []rune, i int) bool {
	if !unicode.IsUpper(runes[i-1]) {
		return true
	}
	if i+1 == len(runes) || !unicode.IsLower(runes[i+1]) {
		return false
	}
	plural := runes[i+1] == 's' && (i+2 == len(runes) || !unicode.IsLower(runes[i+2]))
	return !plural
}

// Snake writes an identifier as max_retries.
func Snake(name string) string { return strings.Join(Words(name), "_") }

// Camel writes an identifier as maxRetries.
func Camel(name string) string {
	words := Words(name)
	for i := range words[min(1, len(words)):] {
		words[i+1] = title(words[i+1])
	}
	return strings.Join(words, "")
}

// Pascal converts an identifier to the style MaxRetries. It keeps existing capitals.
func Pascal(name string) string {
	var b strings.Builder
	for part := range strings.FieldsFuncSeq(name, func(r rune) bool {
		return r == '_' || r == '-' || r == '.' || r == ' ' || r == '$'
	}) {
		b.WriteString(title(part))
	}
	return b.String()
}

// title returns a word with its first letter in upper case.
func title(word string) string {
	for i, r := range word {
		return string(unicode.ToUpper(r)) + word[i+len(string(r)):]
	}
	return word
}

// IsIdentifier reports whether a text can be a name in every language that is generated.
func IsIdentifier(name string) bool {
	for i, r := range name {
		if r != '_' && !unicode.IsLetter(r) && (i == 0 || !unicode.IsDigit(r)) {
			return false
		}
	}
	return name != ""
}
