package metrics

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/mobula-dev/mobula/internal/exposition"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/tests/framework/scrape"
)

// metric returns the JSON of a metric with one series. tags has names and values in turn.
func metric(kind, name, bounds, values string, tags ...string) string {
	var parts [2][]string
	for i, tag := range tags {
		parts[i%2] = append(parts[i%2], tag)
	}
	names, _ := json.Marshal(parts[0])
	tagValues, _ := json.Marshal(parts[1])
	return fmt.Sprintf(`{"name":%q,"kind":%q,"tags":%s,"bounds":[%s],"series":[{"tags":%s,"values":[%s]}]}`, name,
		kind, names, bounds, tagValues, values)
}

func list(metrics ...string) string { return strings.Join(metrics, ",") }

func TestNumbersThatAreNotFiniteAreShown(t *testing.T) {
	t.Parallel()
	s := open(t, aNode{})
	begin(t, s, "a", list(metric(gauge, "loss", "", `"nan"`), metric(gauge, "low", "", `"-inf"`),
		metric(histogram, "h", `1,"inf"`, `1,2,0,"inf"`), requests(1)))
	want(t, read(t, s), `ray_loss{WorkerId="a"} NaN`, `ray_low{WorkerId="a"} -Inf`, `ray_h_bucket{le="+Inf"} 3`,
		`ray_h_sum +Inf`, `ray_requests_total{to="\"x\""} 1`)
}

func TestTagsAreRenamedAndKeepTheirSeriesApart(t *testing.T) {
	t.Parallel()
	s := open(t, aNode{})
	begin(t, s, "a", list(
		metric(counter, "c", "", "1", "model.name", "x"), metric(counter, "c", "", "2", "model.name", "y"),
		metric(counter, "d", "", "3", "SessionName", "mine", "le", "5"), metric(histogram, "h", "", "1,4", "le", "5"),
		metric(counter, "e", "", "1", "empty", ""), metric(counter, "e", "", "2"),
	))
	want(t, read(t, s), `ray_c_total{model_name="x"} 1`, `ray_c_total{model_name="y"} 2`,
		`ray_d_total{exported_SessionName="mine",le="5"} 3`,
		`ray_h_sum{exported_le="5"} 4`, `ray_e_total 3`, `ray_metrics_left_out 0`)
}

func TestHistogramsWithDifferentBoundsAreAddedAtTheCommonBounds(t *testing.T) {
	t.Parallel()
	s := open(t, aNode{})
	begin(t, s, "a", metric(histogram, "h", "1,2", "1,2,4,0"))
	begin(t, s, "b", metric(histogram, "h", "2,3", "10,20,40,0"))
	text := read(t, s)
	want(t, text, `ray_h_bucket{le="2"} 13`, `ray_h_count 77`)
	if n := strings.Count(text, "\nray_h_bucket"); n != 2 {
		t.Errorf("%d buckets, want 2", n)
	}
}

func TestBadMetricIsLoggedOnceAndHidesNoOther(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	s := open(t, aNode{})
	s.programs.log = slog.New(slog.NewTextHandler(&log, nil))
	begin(t, s, "a", list(
		metric(gauge, "malformed", "", `"many"`), metric(counter, "x", "", "1"), metric(histogram, "x", "", "2,3"),
		metric(gauge, "x_count", "", "4"),
		metric(histogram, "resources", "", "1,1"),
	))
	begin(t, s, "b", list(requests(1), metric(gauge, "long", "", "1", "tag", strings.Repeat("x", fileBytesMax))))
	want(t, read(t, s), `ray_x_total 1`, `ray_x_count 2`, `ray_requests_total{to="\"x\""} 1`,
		`ray_resources{Name="CPU",State="USED"} 3.5`, `ray_metrics_left_out 2`)
	read(t, s)
	for _, word := range []string{"malformed", "ray_x_count", "ray_resources", "longer than"} {
		if n := strings.Count(log.String(), word); n != 1 {
			t.Errorf("%q is logged %d times:\n%s", word, n, &log)
		}
	}
}

func TestCountersWithRandomTagsAreAllCounted(t *testing.T) {
	t.Parallel()
	words := []string{
		"", "a", "a.b", "a_b", "a-b", "le", "SessionName", "exported_SessionName", "WorkerId", "__name__", "1",
		"\x00", "\"\\\n", "ü",
	}
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := open(t, aNode{})
		var sum float64
		for p := range 4 {
			metrics := make([]string, 50)
			for i := range metrics {
				tags := make([]string, 2*r.IntN(4))
				for j := range tags {
					tags[j] = words[r.IntN(len(words))]
				}
				metrics[i] = metric(counter, "c", "", fmt.Sprint(i), tags...)
				sum += float64(i)
			}
			if process := begin(t, s, fmt.Sprint("p", p), list(metrics...)); p%2 == 0 {
				_ = process.lock.Close()
			}
		}
		families, _ := scrape.Parse(read(t, s)) // read has checked the page.
		for _, m := range families["ray_c_total"].GetMetric() {
			sum -= m.GetCounter().GetValue()
		}
		if sum != 0 {
			t.Errorf("seed %d: a count of %v is missing", seed, sum)
		}
	}
}

func TestFiguresOfTheMachineAreThoseOfTheContainer(t *testing.T) {
	t.Parallel()
	root := fstest.MapFS{}
	write := func(name, text string) { root[name] = &fstest.MapFile{Data: []byte(text)} }
	write("proc/meminfo", "MemTotal: 1000 kB\nMemAvailable: 600 kB\n")
	write("proc/self/cgroup", "0::/\n")
	write("sys/fs/cgroup/memory.max", "5000")
	write("sys/fs/cgroup/memory.current", "1000")
	write("sys/fs/cgroup/cpu.max", "150000 100000")
	write("sys/fs/cgroup/cpu.stat", "usage_usec 1000000")
	write("proc/net/dev", "eth0: 100 0 0 0 0 0 0 0 100 0 0 0 0 0 0 0")
	start := time.Now()
	meter := newMachineMeter(machine.New(root, 64), start)
	write("sys/fs/cgroup/cpu.stat", "usage_usec 2500000")
	write("proc/net/dev", "eth0: 300 0 0 0 0 0 0 0 700 0 0 0 0 0 0 0")
	page := exposition.New()
	meter.addTo(page, start.Add(2*time.Second))
	want(t, string(page.Bytes()), "ray_node_cpu_count 1.5", "ray_node_cpu_utilization 50",
		"ray_node_network_receive_speed 100", "ray_node_network_send_speed 300",
		"ray_node_mem_total 5000", "ray_node_mem_used 1000", "ray_node_mem_available 4000",
		"ray_node_mem_total_host 1024000")
}

func FuzzReport(f *testing.F) {
	f.Add(`{"worker":"a","metrics":[` +
		list(metric(histogram, "h", `1,"inf"`, `1,2,0,"nan"`, "a.b", "c"), metric(gauge, "h_sum", "", "1")) + `]}`)
	f.Add(`{"other":[],"metrics":[null,{"name":3}`)
	f.Fuzz(func(t *testing.T, text string) {
		var r report
		_ = r.decode(json.NewDecoder(strings.NewReader(text))) // The metrics before an error must be usable too.
		p := newPrograms(t.TempDir(), slog.New(slog.DiscardHandler))
		p.ended.addReport(r)
		p.addTo(exposition.New())
	})
}
