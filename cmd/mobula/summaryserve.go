package main

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// This file reads the status document of Serve, which docs/internals/protocol/workers.md describes.
// services/dashboard/web/src/lib/serveProblems.ts finds the same problems in it.

// outdatedAfter is the age from which a document is out of date. A running controller changes it every five seconds.
const outdatedAfter = 30 * time.Second

// controlMethods are the methods by which Serve controls a replica. The dashboard has the same list.
var controlMethods = []string{
	"__ray_ready__", "activity", "answered", "autoscaling_stats", "build", "check_health", "configure", "deliver",
	"is_busy", "ping", "ping_as", "stop", "take", "watchdog",
}

// controlsReplica reports whether a function is the constructor of a replica, "APP:DEPLOYMENT", or a control method.
func controlsReplica(function string) bool {
	class, method, isMethod := strings.Cut(function, ".")
	isReplica := len(class) > 2 && strings.Contains(class[1:len(class)-1], ":") && !strings.Contains(class, "/")
	return isReplica && (!isMethod || slices.Contains(controlMethods, method))
}

// belongsToLibrary reports whether a function has a Python name in the package mobula or ray.
func belongsToLibrary(function string) bool {
	root, rest, _ := strings.Cut(function, ".")
	return (root == "mobula" || root == "ray") && rest != "" && !strings.ContainsFunc(rest, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && !strings.ContainsRune("0123456789_.<>", c)
	})
}

// deployment is a row of the document.
type deployment struct {
	Application, Name, Route, Status, Message, Job string

	Target       int            `json:"target_replicas"`
	Replicas     map[string]int `json:"replicas"`
	LastMinute   requestCounts  `json:"last_minute"`
	Total        requestCounts  `json:"total"`
	Stuck        *incident      `json:"stuck"`
	Lost         *incident      `json:"lost"`
	FailedUpdate *incident      `json:"failed_update"`
	LastError    struct {
		Summary string `json:"summary"`
	} `json:"last_error"`

	jobID []byte // of its newest replica, or else of the controller
}

type requestCounts struct {
	Requests uint64      `json:"requests"`
	Errors   uint64      `json:"errors"`
	FailedAt unixSeconds `json:"failed_at"`
}

// incident is something that has happened to one or more replicas, or to an update.
type incident struct {
	Count   int         `json:"count"`
	Replica string      `json:"replica"`
	Message string      `json:"message"`
	Job     string      `json:"job"`
	Time    unixSeconds `json:"time"`
}

type unixSeconds float64

func (s unixSeconds) stamp() stamp { return stamp(float64(s) * float64(time.Second)) }

// deploymentsOf returns the deployments of a document. With a job, it returns only those of that job. The job that has
// started the controller has all of them.
func deploymentsOf(status *mobulav1.LibraryStatus, job []byte) []deployment {
	if status.GetLibrary() != "serve" || !status.GetLive() {
		return nil
	}
	var document struct {
		Deployments []deployment `json:"deployments"`
	}
	_ = json.Unmarshal([]byte(status.GetJson()), &document) // A field of another type stays empty.
	for i := range document.Deployments {
		d := &document.Deployments[i]
		if d.jobID, _ = hex.DecodeString(d.Job); len(d.jobID) == 0 {
			d.jobID = status.GetJobId()
		}
	}
	return slices.DeleteFunc(document.Deployments, func(d deployment) bool {
		return len(job) > 0 && !slices.Equal(job, d.jobID) && !slices.Equal(job, d.updatingJob()) &&
			!slices.Equal(job, status.GetJobId())
	})
}

// updatingJob returns the job whose update has failed, or else the deployment's job.
func (d deployment) updatingJob() []byte {
	if job, _ := hex.DecodeString(cmp.Or(d.FailedUpdate, new(incident)).Job); len(job) > 0 {
		return job
	}
	return d.jobID
}

func (d deployment) fullName() string {
	if d.Name == "" {
		return d.Application
	}
	return d.Application + "/" + d.Name
}

// state returns the status together with what Serve's own status does not depend on.
func (d deployment) state() string {
	switch {
	case d.Status == "UNHEALTHY" || d.Status == "DEPLOY_FAILED":
	case d.Stuck != nil:
		return "stuck"
	case d.Status == "HEALTHY" && d.FailedUpdate != nil:
		return "rolled_back"
	case d.LastMinute.Errors > 0:
		return "failing"
	}
	return shortName(d.Status)
}

// working returns the number of replicas that run and are not stuck.
func (d deployment) working() int {
	return d.Replicas["RUNNING"] - cmp.Or(d.Stuck, new(incident)).Count
}

// serveProblems returns the problems in a document. With a job, it returns only those of that job.
func serveProblems(status *mobulav1.LibraryStatus, job []byte, now time.Time) []problem {
	deployments := deploymentsOf(status, job)
	var found []problem
	if silence := now.Sub(time.Unix(0, status.GetUpdatedUnixNs())); len(deployments) > 0 && silence > outdatedAfter {
		found = append(found, problem{
			kind: "silent_controller", job: status.GetJobId(), at: stamp(status.GetUpdatedUnixNs()),
			text: fmt.Sprintf("Serve's controller has published no status for %s, so more may be wrong", age(silence)),
		})
	}
	reported := make(map[string]bool) // The deployments of an application share its failed update.
	for _, d := range deployments {
		if (d.FailedUpdate != nil || d.Status == "DEPLOY_FAILED") && !reported[d.Application] {
			reported[d.Application] = true
			found = append(found, d.updateProblem())
		}
		found = slices.Concat(found, d.replicaProblems(), d.requestProblems())
	}
	return found
}

func (d deployment) updateProblem() problem {
	failure := cmp.Or(d.FailedUpdate, &incident{Message: d.Message})
	format := "The update of application %s has failed, and its previous version serves: %s"
	if d.Status == "DEPLOY_FAILED" {
		format = "Application %s could not be deployed: %s"
	}
	text := fmt.Sprintf(format, d.Application, firstLine(failure.Message))
	return problem{kind: "failed_update", job: d.updatingJob(), at: failure.Time.stamp(), text: text}
}

func (d deployment) replicaProblems() []problem {
	var found []problem
	if s := d.Stuck; s != nil {
		text := fmt.Sprintf("Replica %s of %s is stuck: %s", s.Replica, d.fullName(), s.Message)
		if s.Count > 1 {
			text = fmt.Sprintf(
				"%d replicas of %s are stuck, such as %s: %s",
				s.Count,
				d.fullName(),
				s.Replica,
				s.Message,
			)
		}
		found = append(found, problem{kind: "stuck_replica", job: d.jobID, at: s.Time.stamp(), text: text})
	}
	if d.Status == "UNHEALTHY" {
		text := fmt.Sprintf("%s is not healthy. %s", d.fullName(), firstLine(d.Message))
		found = append(found, problem{kind: "unhealthy_deployment", job: d.jobID, text: text})
	}
	if l := d.Lost; l != nil {
		text := fmt.Sprintf("%s has lost %s. The latest: %s", d.fullName(), counted(l.Count, "replica"), l.Message)
		found = append(
			found,
			problem{kind: "replaced_replica", job: d.jobID, at: l.Time.stamp(), past: true, text: text},
		)
	}
	return found
}

func (d deployment) requestProblems() []problem {
	cause := ""
	if d.LastError.Summary != "" {
		cause = ". " + firstLine(d.LastError.Summary)
	}
	switch {
	case d.LastMinute.Errors > 0:
		text := fmt.Sprintf("%d of %s to %s failed in the last minute%s",
			d.LastMinute.Errors, counted(d.LastMinute.Requests, "request"), d.fullName(), cause)
		return []problem{{kind: "failing_requests", job: d.jobID, text: text}}
	case d.Total.Errors > 0:
		text := fmt.Sprintf("%d of %s to %s failed%s",
			d.Total.Errors, counted(d.Total.Requests, "request"), d.fullName(), cause)
		return []problem{{kind: "failed_requests", job: d.jobID, at: d.Total.FailedAt.stamp(), past: true, text: text}}
	}
	return nil
}

func requestColumns() []column[deployment] {
	return []column[deployment]{
		{"DEPLOYMENT", "deployment", func(d deployment) any { return d.fullName() }},
		{"ROUTE", "route", func(d deployment) any { return d.Route }},
		{"STATE", "state", func(d deployment) any { return d.state() }},
		{"REPLICAS", "", func(d deployment) any { return fmt.Sprintf("%d of %d", d.working(), d.Target) }},
		{"", "working_replicas", func(d deployment) any { return d.working() }},
		{"", "target_replicas", func(d deployment) any { return d.Target }},
		{"REQUESTS", "requests", func(d deployment) any { return d.Total.Requests }},
		{"FAILED", "failed", func(d deployment) any { return d.Total.Errors }},
	}
}

// usersFirst moves the functions of the libraries behind those that the user's program calls.
func usersFirst(functions []*mobulav1.FunctionProgress) {
	rank := func(f *mobulav1.FunctionProgress) int {
		if belongsToLibrary(f.GetFunction()) || controlsReplica(f.GetFunction()) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(functions, func(a, b *mobulav1.FunctionProgress) int { return rank(a) - rank(b) })
}
