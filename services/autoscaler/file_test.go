package autoscaler

import (
	"strings"
	"testing"
	"time"
)

const (
	localFile   = "provider: local\ngroups:\n- {name: g, cpus: 1, max: 2"
	commandFile = "provider: command\nlaunch: [a, '{join}']\nterminate: [b, '{name}']\ngroups:\n- {name: g, " +
		"cpus: 1, max: 2"
)

// invalidFiles maps the texts of files to their errors.
var invalidFiles = map[string]string{
	"":                         `provider "": want local or command`,
	"provider: local":          "groups: want 1 to 100",
	"- a":                      "into a mapping",
	localFile + "}\n---\na: 1": "more than one YAML document",
	localFile + "}\nidle: 1s":  "line 4: unknown key idle",
	"a: 1\nlist: 2\nb: 3": "line 1: unknown key a; line 2: cannot unmarshal !!int `2` into a " +
		"list; line 3: unknown key b",
	localFile + "}\nidle_timeout: 60":        "into a duration such as 90s",
	localFile + "}\nstart_timeout: 0s":       "start_timeout 0s: want at least 1s",
	localFile + "}\nlist: [a]":               "keys of the command provider",
	localFile + "}\nnode_dir: here":          "want an absolute path",
	localFile + "}\n- {name: g}":             "two groups have the name g",
	localFile + "}\n- {name: h, cpus: 1}":    "group h: max: want",
	localFile + "}\n- {name: h, max: 1}":     "group h: cpus: want",
	localFile + "}\n- {name: 'a; b'}":        "group 2: want a name",
	localFile + "}\n-":                       "group 2: want a name",
	localFile + ", min: 3}":                  "min 3: want 0 to max",
	localFile + ", max: 3}":                  "already defined",
	localFile + ", gpus: 0.5}":               `line 3: "0.5": want a whole number`,
	localFile + ", min: -1}":                 "want a whole number from 0",
	localFile + ", priority: 1.5}":           "want a whole number",
	localFile + ", memory: 16}":              "such as 16GiB",
	localFile + ", memory: 16m}":             "such as 16GiB",
	localFile + ", resources: {GPU: 1}}":     "use the keys cpus, gpus and memory",
	localFile + ", resources: {a: .nan}}":    "is not an amount",
	localFile + ", resources: {'$(a)': 1}}":  "want a name of letters",
	localFile + ", labels: {a: 'b,c=d'}}":    "want a name and a value",
	localFile + ", flags: [--control]}":      "--control is not allowed",
	localFile + ", flags: [-d]}":             "want --name or --name=value",
	commandFile + ", launch: a b}":           "into a list",
	commandFile + ", launch: [a]}":           "must have the placeholder {join}",
	commandFile + ", launch: ['{joins}']}":   "{joins} has no value here",
	commandFile + "}\nlist: [a, '{name}']":   "{name} has no value here",
	"provider: command\ngroups: [{name: g}]": "terminate: want a list",

	localFile + ", labels: {mobula.dev/instance: a}}":     "set by the autoscaler",
	commandFile + ", launch: ['{join}', '{memory_mib}']}": "{memory_mib} has no value here",
}

func TestAnInvalidFileIsRefusedWithASentence(t *testing.T) {
	t.Parallel()
	for text, want := range invalidFiles {
		if _, err := parseFile([]byte(text), "/etc/a.yaml"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: the error is %v, want %q", text, err, want)
		}
	}
}

func TestAGroupInheritsFromTheTopOfItsFile(t *testing.T) {
	t.Parallel()
	f, err := parseFile([]byte(commandFile+
		", memory: 1.5GiB, idle_timeout: 5s}\nidle_timeout: 9s\nstart_timeout: 1h\nstate_dir: s"), "/etc/a.yaml")
	if err != nil {
		t.Fatal(err)
	}
	g := f.Groups[0].declared
	if g.IdleTimeout != int64(5*time.Second) || g.StartTimeout != int64(time.Hour) ||
		g.Resources.String() != "CPU 1, memory 1.5 GiB" || f.StateDir != "/etc/s" {
		t.Errorf("the group is %+v, and the state is in %s", g, f.StateDir)
	}
}

func FuzzParseFile(f *testing.F) {
	f.Add(commandFile + "}")
	for text := range invalidFiles {
		f.Add(text)
	}
	f.Fuzz(func(_ *testing.T, text string) { _, _ = parseFile([]byte(text), "/etc/a.yaml") })
}

func TestParseRequestCountsEqualBundles(t *testing.T) {
	t.Parallel()
	r, err := ParseRequest(2, `[{"CPU": 1}, {"GPU": 0.5, "memory": 100}]`)
	if b := r.GetBundles(); err != nil || len(b) != 2 || b[0].GetCount() != 3 || b[1].GetResources()["GPU"] != 5000 ||
		b[1].GetResources()["memory"] != 100 {
		t.Errorf("the request is %v, %v", r, err)
	}
	for _, bundles := range []string{`{"CPU": 1}`, `[{}]`, `[{"CPU": -1}]`, `[{"CPU": 1e300}]`} {
		if _, err := ParseRequest(0, bundles); err == nil {
			t.Errorf("%s is accepted", bundles)
		}
	}
}
