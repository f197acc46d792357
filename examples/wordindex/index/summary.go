package index

import (
	"cmp"
	"slices"
	"unicode"
	"unicode/utf8"
)

// Summary has the totals and the top identifiers of an index, or of a part of an index.
type Summary struct {
	// Totals has the counts for all files.
	Totals Totals
	// Names is the number of different identifiers. Single is the number of identifiers that occur in only one file.
	Names, Single int
	// Frequent are the identifiers that occur most often.
	Frequent []Entry
	// Widespread are the identifiers that occur in the most packages.
	Widespread []Entry
	// Exported are the most widespread identifiers that begin with a capital letter.
	Exported []Entry
	// Longest has the longest identifier. It is empty if there are no identifiers.
	Longest []Entry
}

// Entry describes one identifier in a summary.
type Entry struct {
	// Name is the identifier.
	Name string `json:"name"`
	// Count is how often it occurs. Files and Packages count the files and packages in which it occurs.
	Count    int `json:"count"`
	Files    int `json:"files"`
	Packages int `json:"packages"`
	// FirstFile is the number of the first file in which it occurs.
	FirstFile int `json:"-" mobula:"FirstFile"`
}

// Summarise returns the summary of an index, with the top entries in each list. packageOf has the number of each file's
// package; the files of a package have consecutive numbers.
func Summarise(x *Index, packageOf []uint32, top int) Summary {
	s := Summary{Totals: x.Totals, Names: x.Len()}
	for i := range x.Len() {
		files := x.FilesOf(i)
		if len(files) == 1 {
			s.Single++
		}
		s.rank(top, &Entry{
			Name:      string(x.Name(i)),
			Count:     int(x.Counts[i]),
			Files:     len(files),
			Packages:  packages(files, packageOf),
			FirstFile: int(files[0]),
		})
	}
	return s
}

// Combine merges the summaries of all parts into the summary of the whole index.
func Combine(top int, parts ...Summary) Summary {
	var s Summary
	for _, p := range parts {
		s.Totals.Add(p.Totals)
		s.Names += p.Names
		s.Single += p.Single
		offerAll(&s.Frequent, top, p.Frequent, byCount)
		offerAll(&s.Widespread, top, p.Widespread, byPackages)
		offerAll(&s.Exported, top, p.Exported, byPackages)
		offerAll(&s.Longest, 1, p.Longest, byLength)
	}
	return s
}

// rank inserts an entry into each list in which it ranks high enough.
func (s *Summary) rank(top int, e *Entry) {
	offer(&s.Frequent, top, e, byCount)
	offer(&s.Widespread, top, e, byPackages)
	if first, _ := utf8.DecodeRuneInString(e.Name); unicode.IsUpper(first) {
		offer(&s.Exported, top, e, byPackages)
	}
	offer(&s.Longest, 1, e, byLength)
}

// offerAll calls offer for each entry.
func offerAll(list *[]Entry, top int, entries []Entry, order func(a, b *Entry) int) {
	for i := range entries {
		offer(list, top, &entries[i], order)
	}
}

// offer inserts an entry into a sorted list, and keeps only the first top entries.
func offer(list *[]Entry, top int, e *Entry, order func(a, b *Entry) int) {
	n := len(*list)
	if top == 0 || n == top && order(&(*list)[n-1], e) < 0 {
		return
	}
	at, _ := slices.BinarySearchFunc(*list, e, func(a Entry, b *Entry) int { return order(&a, b) })
	*list = slices.Insert(*list, at, *e)
	*list = (*list)[:min(n+1, top)]
}

// These orders break ties by the name, which is unique. So a list does not depend on the order of insertion.

func byCount(a, b *Entry) int {
	return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Name, b.Name))
}

func byPackages(a, b *Entry) int {
	return cmp.Or(cmp.Compare(b.Packages, a.Packages), byCount(a, b))
}

func byLength(a, b *Entry) int {
	return cmp.Or(cmp.Compare(utf8.RuneCountInString(b.Name), utf8.RuneCountInString(a.Name)),
		cmp.Compare(a.Name, b.Name))
}

// packages counts the packages of files.
func packages(files, packageOf []uint32) int {
	n := 0
	last := uint32(0)
	for i, f := range files {
		if p := packageOf[f]; i == 0 || p != last {
			n++
			last = p
		}
	}
	return n
}
