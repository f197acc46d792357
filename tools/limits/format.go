package main

import (
	"math"
	"strconv"
	"text/template"
)

// functions are what the template can call.
var functions = template.FuncMap{
	"number": number, "words": words, "size": size, "duration": duration,
	"percent": func(fraction float64) string { return number(math.Round(fraction*1000)/10) + "%" },
	"add":     func(a, b float64) float64 { return a + b },
	"sub":     func(a, b float64) float64 { return a - b },
	"mul":     func(a, b float64) float64 { return a * b },
	"div":     func(a, b float64) float64 { return a / b },
}

// number writes a whole number with commas between the thousands, and any other number without them.
func number(n float64) string {
	text := strconv.FormatFloat(n, 'f', -1, 64)
	if n >= 1000 && n == math.Trunc(n) {
		return number(math.Trunc(n/1000)) + "," + text[len(text)-3:]
	}
	return text
}

// words spells out the numbers from one to ten.
func words(n float64) string {
	for i, word := range []string{"one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"} {
		if n == float64(i+1) {
			return word
		}
	}
	return number(n)
}

type unit struct {
	name   string
	amount float64
}

// size writes a number of bytes in the largest unit that keeps it exact.
func size(bytes float64) string {
	for _, u := range []unit{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"MB", 1e6}} {
		if math.Mod(bytes, u.amount) == 0 {
			return number(bytes/u.amount) + " " + u.name
		}
	}
	return number(bytes) + " bytes"
}

// duration writes a number of seconds in the largest unit that keeps it exact.
func duration(seconds float64) string {
	best := unit{"second", 1}
	for _, u := range []unit{{"minute", 60}, {"hour", 3600}, {"day", 86_400}} {
		if math.Mod(seconds, u.amount) == 0 {
			best = u
		}
	}
	if seconds == best.amount {
		return "one " + best.name
	}
	return words(seconds/best.amount) + " " + best.name + "s"
}
