package codec

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no zone database

	"github.com/mobula-dev/mobula/internal/contract"
)

func TestATimeKeepsItsZone(t *testing.T) {
	t.Parallel()
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	at := time.Date(2027, 1, 1, 0, 30, 0, 5, berlin)
	type trip struct {
		Legs  map[string][]time.Time
		Photo []byte
		Any   any
	}
	legs := []time.Time{at, at.UTC(), at.In(time.FixedZone("", -19800)), at.In(time.FixedZone("XYZ", 0))}
	got, err := decode[trip](encode(t, trip{map[string][]time.Time{"a": legs}, make([]byte, 5000), at}), Options{})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range legs {
		if leg := got.Legs["a"][i]; leg.String() != want.String() {
			t.Errorf("got %v, want %v", leg, want)
		}
	}
	untyped, _ := got.Any.(time.Time)
	if summer := untyped.AddDate(0, 6, 0); summer.String() != at.AddDate(0, 6, 0).String() {
		t.Errorf("the zone has lost its rules for summer: %v", summer)
	}
}

func TestAZoneDoesNotChangeTheMetadataThatEarlierReadersSee(t *testing.T) {
	t.Parallel()
	at := time.Unix(1e9, 0).In(time.FixedZone("", 3600))
	zoned, plain := encode(t, at), encode(t, at.UTC())
	if !bytes.Equal(zoned.Meta, plain.Meta) || len(plain.Buffers) != 0 {
		t.Errorf("got %x for a zone, and %x with %d buffers for UTC", zoned.Meta, plain.Meta, len(plain.Buffers))
	}
	zoned.Buffers[0] = zoned.Buffers[0][:len(zoned.Buffers[0])-1]
	if _, err := decode[time.Time](zoned, Options{}); !errors.As(err, new(*FormatError)) {
		t.Errorf("got %v for a table that is cut short", err)
	}
}

func TestRewindDropsTheZonesOfWhatItTakesBack(t *testing.T) {
	t.Parallel()
	var e Encoder
	at, mark := time.Unix(1e9, 0).UTC(), e.Mark()
	err := Encode(&e, at.In(time.FixedZone("", 3600)))
	e.Rewind(mark)
	if err := errors.Join(err, Encode(&e, at)); err != nil {
		t.Fatal(err)
	}
	if got, err := decode[time.Time](e.Finish(), Options{}); err != nil || got.Location() != time.UTC {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestAFieldIsFoundInTheSpellingOfEveryLanguage(t *testing.T) {
	t.Parallel()
	type order struct{ OwnerID []string }
	for _, sent := range []map[string][]string{
		{"ownerId": {"a"}}, {"owner_id": {"a"}}, {"OwnerID": {"a"}, "owner_id": {"b"}},
		{"OWNERID": {"b", "c"}, "OwnerID": {"a"}},
	} {
		if got, err := decode[order](encode(t, sent), Options{}); err != nil ||
			!reflect.DeepEqual(got.OwnerID, []string{"a"}) {
			t.Errorf("%v was read as %v, %v", sent, got, err)
		}
	}
	//nolint:revive,staticcheck // the names must differ only in case
	_, err := decode[struct{ URL, Url int }](encode(t, map[string]int{"url": 1}), Options{})
	if err == nil || !strings.Contains(err.Error(), "matches several fields") {
		t.Errorf("got %v for a name that two fields have", err)
	}
}

func TestAnArrayOfNumbersIsReadAsAListOfAnyElements(t *testing.T) {
	t.Parallel()
	sent := encode(t, []int64{1, -2})
	if got, err := decode[[]*big.Int](sent, Options{}); err != nil || got[1].Int64() != -2 {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := decode[[2]any](sent, Options{}); err != nil || got != [2]any{int64(1), int64(-2)} {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := decode[[]string](sent, Options{}); err == nil {
		t.Error("numbers were read as strings")
	}
}

func TestOmitzeroSendsAnEmptyList(t *testing.T) {
	t.Parallel()
	type options struct {
		Given   []string `mobula:"given,omitzero"`
		Missing []string `mobula:"missing,omitzero"`
	}
	got, err := decode[map[string]any](encode(t, options{Given: []string{}}), Options{})
	if err != nil || !reflect.DeepEqual(got, map[string]any{"given": []any{}}) {
		t.Errorf("got %v, %v", got, err)
	}
}

// nullID cannot read the text that it writes for its zero value, like uuid.NullUUID.
type nullID struct{ ID string }

func (n *nullID) MarshalText() ([]byte, error) {
	if n.ID == "" {
		return []byte("null"), nil
	}
	return []byte(n.ID), nil
}

func (n *nullID) UnmarshalText(text []byte) error {
	if n.ID = string(text); len(text) != 2 {
		return errors.New("an id has two characters")
	}
	return nil
}

func TestTheTextOfAZeroValueIsReadAsZero(t *testing.T) {
	t.Parallel()
	same(t, []nullID{{}, {"ab"}})
	if _, err := decode[nullID](encode(t, "other"), Options{}); err == nil {
		t.Error("an invalid text was read")
	}
}

// money has only JSON methods, and no exported field.
type money struct{ cents int }

func (m *money) MarshalJSON() ([]byte, error)    { return json.Marshal(m.cents) }
func (m *money) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &m.cents) }

// label has JSON methods too, but can be sent field by field.
type label struct{ Text string }

func (*label) MarshalJSON() ([]byte, error) { return nil, errors.ErrUnsupported }
func (*label) UnmarshalJSON([]byte) error   { return errors.ErrUnsupported }

func TestJSONMethodsAreUsedOnlyIfNothingElseWorks(t *testing.T) {
	t.Parallel()
	same(t, map[string]*money{"a": {5}})
	same(t, label{"a"})
	if got := Contract(reflect.TypeFor[money](), map[reflect.Type]*contract.Type{}); got.Kind != contract.Text {
		t.Errorf("other languages know it as %v", got)
	}
}

//nolint:paralleltest // it changes the setting of the process
func TestFieldsThatJSONIgnoresAreSentUntilGeneratedCodeSaysOtherwise(t *testing.T) {
	type user struct {
		Name     string
		Password string   `json:"-"`
		Done     chan int `json:"-"`
		Kept     string   `json:"-" mobula:"Kept"`
	}
	sent := user{"a", "b", nil, "c"}
	same(t, sent)
	name := reflect.TypeFor[user]().PkgPath() + ".user.Password"
	OmitJSONIgnored(name)
	defer omittedFields.Delete(name)
	type other user
	same(t, other(sent))
	if got, err := decode[user](encode(t, sent), Options{}); err != nil || got != (user{Name: "a", Kept: "c"}) {
		t.Errorf("got %+v, %v", got, err)
	}
}
