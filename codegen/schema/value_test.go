package schema

import (
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// kinds is a schema with a function that takes values of all kinds.
const kinds = `{"language": "LANGUAGE_GO", "module": "example.com/kinds", "name": "kinds",
  "functions": [{"name": "All", "id": "example.com/kinds.All", "parameters": [
    {"name": "n", "type": {"kind": "KIND_INT"}}, {"name": "x", "type": {"kind": "KIND_FLOAT", "bits": 64}},
    {"name": "data", "type": {"kind": "KIND_BYTES"}}, {"name": "at", "type": {"kind": "KIND_TIME"}}, {"name": "every", "type": {"kind": "KIND_DURATION"}},
    {"name": "item", "type": {"kind": "KIND_DECLARED", "id": "Item"}},
    {"name": "by", "type": {"kind": "KIND_MAP", "key": {"kind": "KIND_INT"}, "element": {"kind": "KIND_OPTIONAL", "element": {"kind": "KIND_BOOL"}}}},
    {"name": "rest", "type": {"kind": "KIND_ANY"}, "variadic": true, "optional": true}]}],
  "definitions": [
    {"id": "Item", "name": "Item", "form": "FORM_STRUCTURE", "fields": [{"name": "Status", "type": {"kind": "KIND_DECLARED", "id": "Status"}}]},
    {"id": "Status", "name": "Status", "form": "FORM_ENUM", "type": {"kind": "KIND_INT"}, "values": [{"name": "StatusOpen", "number": "0"}, {"name": "StatusDone", "number": "1"}]}]
}`

func TestAUnionIsReadAsTheCaseOfItsTag(t *testing.T) {
	t.Parallel()
	schemas, err := Read([]byte(`{"language": "LANGUAGE_TYPESCRIPT", "module": "m", "name": "m",
		"functions": [{"name": "f", "id": "f", "parameters": [{"name": "r", "type": {"kind": "KIND_DECLARED", "id": "R"}}]}],
		"definitions": [{"id": "R", "name": "R", "form": "FORM_UNION", "discriminator": "isOk", "type": {"kind": "KIND_BOOL"},
			"fields": [{"name": "true", "type": {"kind": "KIND_STRUCTURE", "fields": [{"name": "n", "type": {"kind": "KIND_INT"}}]}}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		`[{"is_ok": true, "n": 1}]`: "[map[isOk:true n:1]] <nil>",
		`[{"isOk": false}]`:         `[] r must be an object whose field isOk is one of ["true"]`,
	} {
		if got := fmt.Sprint(Arguments(schemas[0], schemas[0].GetFunctions()[0], []byte(text))); got != want {
			t.Errorf("%s is read as %s, want %s", text, got, want)
		}
	}
}

func TestArgumentsAreReadByTheirTypes(t *testing.T) {
	t.Parallel()
	schemas, err := Read([]byte(kinds))
	if err != nil {
		t.Fatal(err)
	}
	s, f, err := Find(schemas, "kinds.All")
	if err != nil {
		t.Fatal(err)
	}
	const good = `{"n": 36893488147419103232, "x": 1, "data": "AAE=", "at": "2026-01-02T03:04:05Z", "every": "1.5s", "item": {"status": "done"}, "by": {"7": null}, "rest": [1, "a"]}`
	got, err := Arguments(s, f, []byte(good))
	want := []any{
		new(big.Int).Lsh(big.NewInt(1), 65), 1.0, []byte{0, 1}, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
		1500 * time.Millisecond, map[string]any{"Status": int64(1)}, map[any]any{int64(7): nil}, []any{int64(1), "a"},
	}
	if d := cmp.Diff(want, got, cmp.Comparer(func(a, b *big.Int) bool { return a.Cmp(b) == 0 })); err != nil ||
		d != "" {
		t.Errorf("%v (-want +got):\n%s", err, d)
	}
	for _, c := range []struct{ old, now, want string }{
		{`"x": 1`, `"x": "1"`, `x is "1", and float is wanted`},
		{`"AAE="`, `"?"`, `data is "?", and bytes is wanted`},
		{`"1.5s"`, `1.5`, `every is 1.5, and duration is wanted`},
		{`"done"`, `"lost"`, `item.status is "lost", and int is wanted`},
		{`"status"`, `"state"`, `item has no field state: it has Status`},
		{`"7"`, `"seven"`, `by.seven is "seven", and int is wanted`},
		{`"rest"`, `"more"`, `All has no parameter more: it takes n, x, data, at, every, item, by, rest`},
		{`"rest"`, `"args"`, `All has no parameter args`},
		{`{"n"`, `{"m"`, `All has no parameter m`},
		{good, `{}`, `the argument n is missing`},
		{good, `{} {}`, `more than one`},
		{good, `[1,2,3,4,5,6,7,8,9]`, `there are 9 arguments`},
		{good, `7`, `neither an object nor a list`},
	} {
		if _, err := Arguments(s, f, []byte(strings.Replace(good, c.old, c.now, 1))); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%s → %s: %v, want %q", c.old, c.now, err, c.want)
		}
	}
}

func TestResultsAreAlwaysJSON(t *testing.T) {
	t.Parallel()
	value := map[any]any{
		int64(1): []float32{1.5},
		"b":      []byte{0, 1},
		"c":      time.Second,
		"d":      []any{math.Inf(1), nil, new(big.Int).Lsh(big.NewInt(1), 65)},
		"e":      complex(1, 2),
		"f":      time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
	}
	got, err := json.Marshal(Plain(value))
	const want = `{"1":[1.5],"b":"AAE=","c":"1s","d":["+Inf",null,36893488147419103232],"e":"(1+2i)","f":"2026-01-02T03:04:05Z"}`
	if err != nil || string(got) != want {
		t.Errorf("%s, %v; want %s", got, err, want)
	}
}
