package schema

import (
	"strings"
)

// initialisms are the words that Go names write in capitals.
var initialisms = map[string]bool{
	"acl":   true,
	"api":   true,
	"ascii": true,
	"cpu":   true,
	"css":   true,
	"dns":   true,
	"eof":   true,
	"gpu":   true,
	"guid":  true,
	"html":  true,
	"http":  true,
	"https": true,
	"id":    true,
	"ip":    true,
	"json":  true,
	"ml":    true,
	"os":    true,
	"ram":   true,
	"rpc":   true,
	"sla":   true,
	"smtp":  true,
	"sql":   true,
	"ssh":   true,
	"tcp":   true,
	"tls":   true,
	"ttl":   true,
	"udp":   true,
	"ui":    true,
	"uid":   true,
	"uri":   true,
	"url":   true,
	"utf8":  true,
	"uuid":  true,
	"vm":    true,
	"xml":   true,
}

// GoName converts an identifier to an exported Go name, such as MaxRetries or OwnerID.
func GoName(name string) string {
	words := Words(name)
	for i, w := range words {
		if initialisms[w] {
			words[i] = strings.ToUpper(w)
		} else {
			words[i] = title(w)
		}
	}
	return strings.Join(words, "")
}

// GoParam converts an identifier to a Go parameter name, such as maxRetries or ownerID.
func GoParam(name string) string {
	words := Words(name)
	if len(words) == 0 {
		return ""
	}
	return words[0] + GoName(strings.Join(words[1:], "_"))
}
