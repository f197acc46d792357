// Package redact keeps the secrets in URLs out of errors, logs and listings. Python's mobula._storage.uris has the same
// rules.
package redact

import "strings"

const hidden = "***"

// URLs returns the text with the credentials and the query of each URL hidden. A query may contain a signature. If the
// text is valid JSON, so is the result.
func URLs(text string) string {
	var out strings.Builder
	for {
		before, rest, found := strings.Cut(text, "://")
		if !found {
			return out.String() + text
		}
		n := urlLength(rest)
		out.WriteString(before + "://" +
			withoutSecrets(rest[:n], strings.HasSuffix(before, "abfs") || strings.HasSuffix(before, "abfss")))
		text = rest[n:]
	}
}

// urlLength returns where a URL ends: at white space or a quotation mark, even if JSON has escaped it, or at the next
// URL of a list.
func urlLength(text string) int {
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == ' ' && hasQuery(text[i:]): // A key may have a space.
		case c <= ' ' || c == '"':
			return i
		case c == '\\' && i+1 < len(text):
			if strings.IndexByte(`"nrt`, text[i+1]) >= 0 {
				return i
			}
			i++
		case c == ',':
			if next, _, _ := strings.Cut(text[i+1:], "/"); strings.HasSuffix(next, ":") {
				return i
			}
		}
	}
	return len(text)
}

// hasQuery reports whether a query with a value follows before the next quotation mark, escape or URL.
func hasQuery(text string) bool {
	i := strings.IndexAny(text, "?\"\\:\n")
	if i < 0 || text[i] != '?' {
		return false
	}
	name, _, found := strings.Cut(text[i:], "=")
	return found && !strings.ContainsAny(name, ` "`)
}

// withoutSecrets hides the credentials and the query in the part of a URL that follows the scheme. In Azure's URIs, a
// user name without a password is the container's name, and stays visible.
func withoutSecrets(url string, isAzure bool) string {
	authority, _, _ := strings.Cut(url, "/")
	at := strings.LastIndexByte(authority, '@')
	_, port, hasColon := strings.Cut(authority, ":")
	if at < 0 && strings.Trim(port, "0123456789") != "" && !strings.HasPrefix(url, "[") {
		at = strings.IndexByte(url, '@') // The password has a slash, as AWS's secret keys may.
	}
	if at >= 0 && (hasColon || !isAzure) {
		url = hidden + url[at:]
	}
	if path, query, _ := strings.Cut(url, "?"); query != "" {
		return path + "?" + hidden
	}
	return url
}
