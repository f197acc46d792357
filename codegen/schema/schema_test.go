package schema

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// The tests of cmd/mobula-gen check the schemas of Go packages against golden files.

// shop is a schema with a bit of everything.
const shop = `{
  "language": "LANGUAGE_PYTHON", "module": "shop.prices", "name": "prices",
  "functions": [{"name": "total", "id": "total",
    "parameters": [{"name": "order", "type": {"kind": "KIND_DECLARED", "id": "Order"}}],
    "results": [{"type": {"kind": "KIND_FLOAT", "bits": 64}}], "errors": ["Sold"]}],
  "actors": [{"name": "Till", "id": "Till", "constructors": [{"name": "__init__", "id": "Till"}]}],
  "definitions": [
    {"id": "Order", "name": "Order", "form": "FORM_STRUCTURE", "fields": [{"name": "cents", "type": {"kind": "KIND_INT"}}]},
    {"id": "Sold", "name": "Sold", "form": "FORM_ERROR", "error": "shop.Sold"}]
}`

func TestSchemasAreReadAsTheyWereWritten(t *testing.T) {
	t.Parallel()
	read, err := Read([]byte(shop))
	if err != nil || len(read) != 1 {
		t.Fatalf("%d schemas, %v", len(read), err)
	}
	for _, list := range [][]*schemav1.Schema{read, {read[0], proto.CloneOf(read[0])}, {}} {
		first, err := Write(list...)
		if err != nil {
			t.Fatal(err)
		}
		again, err := Read(first)
		if d := cmp.Diff(list, again, protocmp.Transform()); err != nil || d != "" {
			t.Errorf("%v (-written +read):\n%s", err, d)
		}
		if second, _ := Write(again...); string(first) != string(second) {
			t.Errorf("the same schemas are written in two ways:\n%s\n%s", first, second)
		}
	}
}

func TestInvalidSchemasAreRefusedWithTheLocation(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ old, now, want string }{
		{shop, "", "it is empty"},
		{shop, "def total(): pass", "it is neither a JSON object"},
		{shop, "[1]", "it is not a schema"},
		{shop, "[", "it is not JSON"},
		{shop, strings.Repeat(" ", SizeMax) + shop, "a schema has 16777216 at most"},
		{`"LANGUAGE_PYTHON"`, `"COBOL"`, "language: it is not one of"},
		{`"LANGUAGE_PYTHON"`, `"LANGUAGE_UNSPECIFIED"`, "language: it is not one of"},
		{`"shop.prices"`, `""`, "module: it is missing"},
		{`"name": "prices"`, `"name": ""`, "name: it is missing"},
		{
			`"id": "Order"}}`, `"id": "Ordre"}}`,
			`functions[0] total, parameter 1 order: its type "Ordre" is not defined`,
		},
		{`"kind": "KIND_FLOAT", `, "", "functions[0] total, result 1: the kind of its type is missing"},
		{`["Sold"]`, `["Gone"]`, "functions[0] total: its error Gone is not defined"},
		{`, "id": "total"`, "", "functions[0] total: its name or its id is missing"},
		{`"constructors"`, `"methods"`, "actors[0] Till: its name, its id or its constructors are missing"},
		{
			`"id": "Sold", "name"`, `"id": "Order", "name"`,
			"definitions[1] Order: its id is missing, or another definition has the same id",
		},
		{`"FORM_STRUCTURE"`, `"FORM_ENUM"`, "definitions[0] Order: an enum needs values"},
		{`, "error": "shop.Sold"`, "", "definitions[1] Sold: an error needs the name"},
		{
			`{"kind": "KIND_INT"}`, strings.Repeat(`{"kind": "KIND_LIST", "element": `, 150) + `{"kind": "KIND_INT"}` +
				strings.Repeat("}", 150), "nests more than 100 levels deep",
		},
		{
			`{"kind": "KIND_INT"}`, `{"kind": "KIND_TENSOR", "element": {"kind": "KIND_STRING"}}`,
			"field cents: a tensor's elements must be numbers",
		},
		{
			`{"kind": "KIND_INT"}`, `{"kind": "KIND_MAP", "key": {"kind": "KIND_INT"}}`,
			"field cents: its type is missing",
		},
	} {
		if _, err := Read([]byte(strings.Replace(shop, c.old, c.now, 1))); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60s → %.60s: %v, want %q", c.old, c.now, err, c.want)
		}
	}
}

// FuzzRead checks that Read never panics, and that every accepted schema survives a round trip.
func FuzzRead(f *testing.F) {
	f.Add([]byte(shop))
	f.Add([]byte("[" + shop + "]"))
	f.Add(
		[]byte(`{"language": 1, "module": "m", "name": "n", "functions": [{"name": "f", "id": "f", "stream": true}]}`),
	)
	f.Fuzz(func(t *testing.T, text []byte) {
		schemas, err := Read(text)
		if err != nil {
			return
		}
		for _, s := range schemas {
			Lift(s)
		}
		written, err := Write(schemas...)
		if err != nil {
			t.Fatal(err)
		}
		again, err := Read(written)
		if err != nil || !slices.EqualFunc(schemas, again,
			func(a, b *schemav1.Schema) bool { return proto.Equal(a, b) }) {
			t.Errorf("what was read and written is read as something else: %v\n%s", err, written)
		}
	})
}

func TestIdentifiersAreSplitIntoWords(t *testing.T) {
	t.Parallel()
	for name, want := range map[string][3]string{
		"Square":       {"square", "square", "Square"},
		"OwnerID":      {"owner_id", "ownerId", "OwnerID"},
		"HTTPServer":   {"http_server", "httpServer", "HTTPServer"},
		"IDs":          {"ids", "ids", "IDs"},
		"GetIDsOf":     {"get_ids_of", "getIdsOf", "GetIDsOf"},
		"Float64s":     {"float64s", "float64s", "Float64s"},
		"max_retries":  {"max_retries", "maxRetries", "MaxRetries"},
		"x":            {"x", "x", "X"},
		"Größe":        {"größe", "größe", "Größe"},
		"content-type": {"content_type", "contentType", "ContentType"},
		"X1Y":          {"x1_y", "x1Y", "X1Y"},
		"":             {"", "", ""},
		"__init__":     {"init", "init", "Init"},
	} {
		if got := [3]string{Snake(name), Camel(name), Pascal(name)}; got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

func TestAnonymousStructuresAreNamedAfterTheirUse(t *testing.T) {
	t.Parallel()
	read, err := Read([]byte(strings.Replace(shop,
		`{"kind": "KIND_INT"}`, `{"kind": "KIND_LIST", "element": {"kind": "KIND_STRUCTURE", "fields": [
		{"name": "x", "type": {"kind": "KIND_STRUCTURE"}}]}}`, 1)))
	if err != nil {
		t.Fatal(err)
	}
	lifted := Lift(read[0])
	var names []string
	for _, d := range lifted.GetDefinitions() {
		names = append(names, d.GetName())
	}
	if want := []string{"Order", "Sold", "OrderCents", "OrderCentsX"}; !slices.Equal(names, want) {
		t.Errorf("definitions %v, want %v", names, want)
	}
	if err := Check(lifted); err != nil {
		t.Error(err)
	}
	if proto.Equal(lifted, read[0]) {
		t.Error("the schema itself was changed")
	}
}

func TestMethodsWithTheSameGoNameAreRefused(t *testing.T) {
	t.Parallel()
	methods := []*schemav1.Function{{Name: "size_of", Id: "A.size_of"}, {Name: "sizeOf", Id: "A.sizeOf"}}
	_, err := Model(&schemav1.Schema{Name: "m", Actors: []*schemav1.Actor{{Name: "A", Id: "A", Methods: methods}}})
	if err == nil || !strings.Contains(err.Error(), "size_of and sizeOf would both be SizeOfRemote") {
		t.Errorf("the error is %v", err)
	}
}
