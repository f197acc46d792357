package exposition_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mobula-dev/mobula/internal/exposition"
	"github.com/mobula-dev/mobula/tests/framework/scrape"
)

// pieces are joined to form random names and values. There are few pieces, so that names often conflict.
var pieces = []string{
	"a", "a", "b", ".", "_", "__", ":", "1", " ", "le", "node", "__name__", "quantile", "exported_", "_sum", "_count",
	"_bucket", "_total", "\"", "\\", "\n", "\r", "\t", "\x00", "\xff", "ü", "{", "}", ",", "=", "#",
}

var numbers = []float64{0, 1, -1, 0.1, 1e6, 1 << 53, 1e300, 5e-324, math.NaN(), math.Inf(1), math.Inf(-1)}

func randomText(r *rand.Rand) string {
	var b strings.Builder
	for range r.IntN(3) {
		b.WriteString(pieces[r.IntN(len(pieces))])
	}
	return b.String()
}

// describe returns a text for the value of a series and the values of its labels.
func describe(value float64, labels []string) string {
	slices.Sort(labels)
	return strconv.FormatFloat(value, 'g', -1, 64) + strconv.Quote(strings.Join(labels, "|"))
}

func TestParserReadsEverySeriesThatThePageAccepts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		page := exposition.New(exposition.Label{Name: "node", Value: "n"})
		var want, got []string
		for range 60 {
			name, help, value := randomText(r), randomText(r), numbers[r.IntN(len(numbers))]
			labels, values := make([]exposition.Label, r.IntN(4)), []string{"n"}
			for i := range labels {
				labels[i] = exposition.Label{Name: randomText(r), Value: randomText(r)}
				values = append(values, strings.ToValidUTF8(labels[i].Value, "\uFFFD"))
			}
			var accepted bool
			switch r.IntN(3) {
			case 0:
				accepted = page.Counter(name, help, value, labels...)
			case 1:
				accepted = page.Gauge(name, help, value, labels...)
			default:
				bounds := []float64{numbers[r.IntN(len(numbers))], numbers[r.IntN(len(numbers))]}
				accepted = page.Histogram(name, help,
					exposition.NewDistribution(bounds, []float64{1, 2, 3}, value), labels...)
			}
			if accepted {
				want = append(want, describe(value, values))
			}
		}
		families, err := scrape.Parse(string(page.Bytes()))
		if err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, page.Bytes())
		}
		for _, family := range families {
			for _, m := range family.GetMetric() {
				var values []string
				for _, l := range m.GetLabel() {
					values = append(values, l.GetValue())
				}
				got = append(got, describe(m.GetCounter().GetValue()+m.GetGauge().GetValue()+
					m.GetHistogram().GetSampleSum(), values))
			}
		}
		slices.Sort(want)
		slices.Sort(got)
		if diff := cmp.Diff(want, got); diff != "" || len(want) < 10 {
			t.Fatalf("seed %d: %d series were accepted, and the parser read others (-added +read):\n%s",
				seed, len(want), diff)
		}
	}
}

func TestOnlyConflictingSeriesAreRefused(t *testing.T) {
	t.Parallel()
	page, d := exposition.New(), exposition.Distribution{}
	got := []bool{
		page.Gauge("g", "", 1), page.Gauge("g", "", 1, exposition.Label{Name: "a", Value: "1"}),
		page.Histogram("h", "", d), page.Gauge("i_sum", "", 1),
		page.Gauge("g", "", 2, exposition.Label{Name: "b"}), page.Counter("g", "", 1), page.Gauge("h_count", "", 1),
		page.Histogram("i", "", d),
	}
	if want := []bool{true, true, true, true, false, false, false, false}; !slices.Equal(got, want) {
		t.Errorf("accepted %v, want %v", got, want)
	}
}

func TestLabelsAreRenamedAndNeverDropped(t *testing.T) {
	t.Parallel()
	page := exposition.New(exposition.Label{Name: "node", Value: "n"})
	var labels []exposition.Label
	for i, name := range []string{"a.b", "a_b", "node", "le", "__name__", "1", "x:y"} {
		labels = append(labels, exposition.Label{Name: name, Value: strconv.Itoa(i)})
	}
	page.Histogram("h", "", exposition.Distribution{Count: 2e6}, labels...)
	const want = `h_bucket{node="n",exported_a_b="0",a_b="1",exported_node="2",exported_le="3",exported___name__="4",_1="5",x_y="6",le="+Inf"} 2000000`
	if !strings.Contains(string(page.Bytes()), "\n"+want+"\n") {
		t.Errorf("no line %s in\n%s", want, page.Bytes())
	}
}

func TestSumOfDistributionsKeepsTheCommonBounds(t *testing.T) {
	t.Parallel()
	a := exposition.NewDistribution([]float64{1, 2, 2, math.Inf(1)}, []float64{1, 2, 4, 8, 16}, 0.5)
	b := exposition.NewDistribution([]float64{2, 3}, []float64{100, 200, 400}, 1)
	want := exposition.Distribution{Buckets: []exposition.Bucket{{Bound: 2, Count: 107}}, Count: 731, Sum: 1.5}
	if diff := cmp.Diff(want, a.Plus(b)); diff != "" {
		t.Error(diff)
	}
}
