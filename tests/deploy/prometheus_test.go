package deploy

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"go.yaml.in/yaml/v3"

	"github.com/mobula-dev/mobula/tests/framework/scrape"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

const prometheusDir = "../../deploy/prometheus"

// rule is an alerting rule.
type rule struct {
	Alert, Expr string
	Annotations struct{ Summary, Description string }
}

func readRules(t *testing.T) (rules []rule) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []rule } }
	if err := yaml.Unmarshal([]byte(readFile(t, prometheusDir, "alerts.yml")), &file); err != nil {
		t.Fatal(err)
	}
	for _, group := range file.Groups {
		rules = append(rules, group.Rules...)
	}
	if len(rules) == 0 {
		t.Fatal("there are no rules")
	}
	return rules
}

// startBusyNode starts a node with one call that runs and one that cannot start. It returns the address of the metrics.
func startBusyNode(t *testing.T) string {
	t.Helper()
	node := newService(t, "mobula-server.service", nil)
	node.start(t)
	submit := []string{binary, "ray", "job", "submit", "--no-wait", "--address", node.dir}
	must(t, node.env, append(submit, "--", "sleep", "600")...)
	must(t, node.env, append(submit, "--entrypoint-num-gpus", "1", "--", "true")...)
	return "127.0.0.1:" + readFile(t, node.dir, "metrics", "port")
}

// The parts of PromQL that the rules use. A name that is not a function or an operator is a metric.
var (
	grouping = regexp.MustCompile(`\b(?:by|on|without|ignoring) \([^)]*\)`)
	selector = regexp.MustCompile(`([A-Za-z_][\w:]*)(?:\{([^}]*)\}|\s*(\())?`)
	matcher  = regexp.MustCompile(`(\w+)=(~?)"([^"]*)"`)
)

// unmatched returns the selectors of an expression that select none of a node's series.
func unmatched(expression string, exported map[string]*dto.MetricFamily) (missing []string) {
	for _, s := range selector.FindAllStringSubmatch(grouping.ReplaceAllString(expression, ""), -1) {
		name, matchers, isCall := s[1], s[2], s[3] != ""
		// Prometheus itself records "up".
		if isCall || slices.Contains([]string{"and", "or", "unless"}, name) || name == "up" {
			continue
		}
		if !slices.ContainsFunc(exported[name].GetMetric(), func(series *dto.Metric) bool {
			return selects(matchers, series)
		}) {
			missing = append(missing, s[0])
		}
	}
	return missing
}

func selects(matchers string, series *dto.Metric) bool {
	labels := map[string]string{"job": "mobula"}
	for _, l := range series.GetLabel() {
		labels[l.GetName()] = l.GetValue()
	}
	for _, m := range matcher.FindAllStringSubmatch(matchers, -1) {
		pattern := m[3]
		if m[2] == "" {
			pattern = regexp.QuoteMeta(pattern)
		}
		if !regexp.MustCompile("^(?:" + pattern + ")$").MatchString(labels[m[1]]) {
			return false
		}
	}
	return true
}

func TestEverySelectorOfTheAlertsMatchesASeriesOfARealNode(t *testing.T) {
	t.Parallel()
	rules, address := readRules(t), startBusyNode(t)
	var exported map[string]*dto.MetricFamily
	wait.Within(waitLimit).UntilNoError(t, func() error {
		page, err := get("http://" + address + "/metrics")
		if err == nil {
			exported, err = scrape.Parse(page)
		}
		for _, r := range rules {
			if missing := unmatched(r.Expr, exported); len(missing) > 0 {
				err = errors.Join(err, fmt.Errorf("%s: the node has no series for %q", r.Alert, missing))
			}
		}
		return err
	})
	if got := unmatched(`sum by (Name) (ray_task) > 0 unless ray_tasks{State="RUN"}`, exported); len(got) != 2 {
		t.Errorf("of two wrong selectors, the test finds %q", got)
	}
}

func TestEveryAlertSaysWhatToDoAndIsTestedAndDocumented(t *testing.T) {
	t.Parallel()
	tests, manual := readFile(t, "alerts_test.yml"), readFile(t, "../../docs/deploy/machines.md")
	for _, r := range readRules(t) {
		if r.Annotations.Summary == "" || r.Annotations.Description == "" || !strings.Contains(tests, r.Alert) ||
			!strings.Contains(manual, r.Alert) {
			t.Errorf("%s lacks a summary, a description, a unit test or a line in the manual", r.Alert)
		}
	}
}

func TestPromtoolAcceptsTheConfigurationAndTheRules(t *testing.T) {
	t.Parallel()
	promtool, env := tool(t, "promtool"), environment(t.TempDir())
	must(t, env, promtool, "check", "config", "--lint-fatal", filepath.Join(prometheusDir, "prometheus.yml"))
	must(t, env, promtool, "check", "rules", "--lint-fatal", filepath.Join(prometheusDir, "alerts.yml"))
	must(t, env, promtool, "test", "rules", "alerts_test.yml")
}

func TestPrometheusScrapesANodeAndNoticesTasksThatDoNotStart(t *testing.T) {
	t.Parallel()
	prometheus, dir := tool(t, "prometheus"), t.TempDir()
	config := filepath.Join(dir, "prometheus.yml")
	writeFile(t, config, strings.ReplaceAll(readFile(t, prometheusDir, "prometheus.yml"), "15s", "1s"))
	writeFile(t, filepath.Join(dir, "alerts.yml"), readFile(t, prometheusDir, "alerts.yml"))
	writeFile(t, filepath.Join(dir, "targets.yml"),
		fmt.Sprintf("[{labels: {role: server}, targets: [%q]}]", startBusyNode(t)))
	server := start(t, environment(dir), prometheus, "--config.file", config, "--storage.tsdb.path",
		filepath.Join(dir, "data"), "--web.listen-address", "127.0.0.1:0")
	address := server.awaitLog(t, `msg="Listening on".* address=(127\.0\.0\.1:\d+)\s`)[1]
	wait.Within(waitLimit).UntilNoError(t, func() error {
		page, err := get("http://" + address + "/api/v1/rules")
		var answer struct {
			Data struct {
				Groups []struct {
					Rules []struct{ Name, Health, State string }
				}
			}
		}
		if err != nil || json.Unmarshal([]byte(page), &answer) != nil || len(answer.Data.Groups) != 1 {
			return fmt.Errorf("no rules: %s: %w", page, err)
		}
		for _, r := range answer.Data.Groups[0].Rules {
			pending, dependsOnMachine := r.Name == "MobulaTasksDoNotStart", r.Name == "MobulaMemoryNearlyFull"
			if r.Health != "ok" || (r.State == "pending") != pending && !dependsOnMachine {
				return fmt.Errorf("the rule %s is %s and %s", r.Name, r.Health, r.State)
			}
		}
		return nil
	})
}
