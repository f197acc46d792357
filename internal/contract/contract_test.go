package contract

import (
	"slices"
	"strings"
	"testing"
)

// shop is a contract with types of all kinds.
const shop = `
Ship(order Order, note text?) Order text?
Both(a *Order, b {text: [int]}, c (int, text), d <int|text>) any
Scale[example.com/shop.Celsius](xs [float], by float) [float]
Till.Sell(till @)
Order{Cents int, Items [Item]?, Parent Order?, Placed time}
Item{Name text}
`

func parse(t *testing.T, text string) *Set {
	t.Helper()
	s, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestContractsAreReadAsTheyAreWritten(t *testing.T) {
	t.Parallel()
	s := parse(t, shop)
	for name, f := range s.Funcs {
		var b strings.Builder
		b.WriteString(name + "(")
		for i, p := range f.Params {
			if i > 0 {
				b.WriteString(", ")
			}
			b.WriteString(p.Name + " " + p.Type.String())
		}
		b.WriteString(")")
		for _, r := range f.Results {
			b.WriteString(" " + r.String())
		}
		if !strings.Contains(shop, "\n"+b.String()+"\n") {
			t.Errorf("%s was read", b.String())
		}
	}
	for name, typ := range s.types {
		anonymous := *typ
		anonymous.Name = ""
		if line := name + anonymous.String(); !strings.Contains(shop, "\n"+line+"\n") {
			t.Errorf("%s was read", line)
		}
	}
}

func TestOnlyWhatBreaksCallersIsADifference(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ old, now, want string }{
		{"", "", ""},
		{"Name text", "Name text, Added int", ""},
		{"note text?", "note text?, more int?", ""},
		{
			"order Order, note text?", "order Order, note text?, more int",
			"parameter more was added, and has to be given",
		},
		{"order Order, note text?", "order Order", "parameter note is gone"},
		{"order Order, note text?", "item Order, note text?", ""},
		{"Cents int", "Cents float", "the result.Cents is float, and its callers have int"},
		{
			"Cents int", "Cents text",
			"parameter order.Cents is text, and its callers have int; the result.Cents is text, " +
				"and its callers have int",
		},
		{"Name text", "Title text", "parameter order.Items[].Name is gone; the result.Items[].Name is gone"},
		{"Placed time", "Placed time?", "the result.Placed may be nil now"},
		{"Parent Order?", "Parent Order", ""},
		{") Order text?", ") Order", "the number of results differs"},
		{") Order text?", ") any text?", ""},
		{") Order text?", ") {text: any} text?", ""},
		{") Order text?", ") Order? text?", "the result may be nil now"},
		{") Order text?", ") <Order|text> text?", "the result may be text now"},
		{"note text?", "note <text|int>?", ""},
	} {
		old, now := parse(t, shop), parse(t, strings.Replace(shop, c.old, c.now, 1))
		if got := strings.Join(Differences(old.Funcs["Ship"], now.Funcs["Ship"]), "; "); got != c.want {
			t.Errorf("%s → %s: %q, want %q", c.old, c.now, got, c.want)
		}
	}
	old, now := parse(t, shop), parse(t, strings.Replace(shop, "<int|text>", "int", 1))
	if got := Differences(old.Funcs["Both"], now.Funcs["Both"]); !slices.Equal(got,
		[]string{"parameter d can no longer be text"}) {
		t.Errorf("a union that lost an alternative: %q", got)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(shop)
	f.Add("F(a [[int]) x")
	f.Add("T{a T?}")
	f.Add("F(a int, a= text)")
	f.Fuzz(func(t *testing.T, text string) {
		s, err := Parse(text)
		if err != nil {
			return
		}
		for _, a := range s.Funcs {
			for _, b := range s.Funcs {
				Differences(a, b)
			}
			if d := Differences(a, a); len(d) > 0 {
				t.Errorf("a function differs from itself: %q", d)
			}
		}
	})
}

func TestAFunctionIsWrittenAsItWasRead(t *testing.T) {
	t.Parallel()
	const text = "(order Order, note text?) {text: Item} int\nOrder{Items [Item], Parent Order?}\nItem{Name text}"
	set, err := Parse("Ship" + text)
	if err != nil {
		t.Fatal(err)
	}
	if got := set.Funcs["Ship"].String(); got != text {
		t.Errorf("got\n%s\nwant\n%s", got, text)
	}
}

func TestATypeThatLiesInItselfIsWritten(t *testing.T) {
	t.Parallel()
	for kind, want := range map[Kind]string{List: "[any]", Union: "<any>"} {
		endless := &Type{Kind: kind}
		endless.Elems = []*Type{endless}
		if got := endless.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestWhatBreaksCallersOfPython(t *testing.T) {
	t.Parallel()
	const old = "f(tree Tree, depth int?, limit= int?)\ng(...xs int?) ...text\nh(a int, b int) float\n" +
		"Tree{left <Tree|int>, right <Tree|int>, label text?}"
	for _, c := range []struct{ old, now, want string }{
		{"", "", ""},
		{"a int, b int", "b int, a int", "parameter a has moved; parameter b has moved"},
		{") float", ") ...float", "only one side has a stream"},
		{"...text", "text", "only one side has a stream"},
		{"tree Tree", "root Tree", ""},
		{"limit= int?", "first= bool?, limit= int?", ""},
		{"limit= int?", "wide bool?, limit int?", ""},
		{"...xs", "...values", ""},
		{"...xs", "xs", "parameter xs is gone"},
		{"depth int?", "levels int?", "parameter depth is gone"},
		{"depth int?", "depth= int?", "parameter depth is gone"},
		{"limit= int?", "most= int?", "parameter limit is gone"},
		{"limit= int?", "limit= int", "parameter limit has to be given now"},
		{"limit= int?", "limit= int?, key= text", "parameter key was added, and has to be given"},
		{"label text?", "label text", "parameter tree.label has to be given now"},
		{"label text?", "label text?, size int?", ""},
		{"label text?", "label text?, size int", "parameter tree.size was added, and has to be given"},
	} {
		var got []string
		for name, f := range parse(t, strings.Replace(old, c.old, c.now, 1)).Funcs {
			f.noZeros, f.keywords = true, true
			got = append(got, Differences(parse(t, old).Funcs[name], f)...)
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%q for %q: %q, want %q", c.now, c.old, got, c.want)
		}
	}
}

// FuzzAnyTwoContractsAreCompared checks that a comparison terminates without a panic, which a node relies on.
func FuzzAnyTwoContractsAreCompared(f *testing.F) {
	f.Add(shop, strings.ReplaceAll(shop, "int", "<>"))
	f.Add("f(a [int]) [int]", "f(a ()) ()")
	f.Add("f(a <[int]|()>, ...b T?, c= T)\nT{next <T|{text: T}>}", "f(a T) any\nT{}")
	f.Fuzz(func(t *testing.T, believed, served string) {
		if set, err := Parse(served); err == nil {
			e := Stale(believed, "m.py", func(name string) *Func { return set.Funcs[name] })
			if e != nil && !strings.Contains(e.GetMessage(), "\n  stubs:  ") {
				t.Errorf("it does not show the caller's side: %s", e.GetMessage())
			}
		}
	})
}
