package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// uploadTimeout limits an upload. The largest package needs 170 kB/s.
const uploadTimeout = 10 * time.Minute

// Routes implements httproute.Service. Ray's client builds the answers to submit, stop, delete and logs from all their
// keys, so a further key would break it.
func (s *service) Routes() []httproute.Route {
	return []httproute.Route{
		{Pattern: "GET /api/packages/gcs/{name}", Role: httproute.Submit, Handler: handle(s.servePackageCheck)},
		{Pattern: "PUT /api/packages/gcs/{name}", Role: httproute.Submit, Handler: handle(s.serveUpload)},
		{Pattern: "POST /api/jobs", Role: httproute.Submit, Handler: handle(s.serveSubmit)},
		{Pattern: "GET /api/jobs", Role: httproute.Read, Handler: handle(s.serveList)},
		{Pattern: "GET /api/jobs/{id}", Role: httproute.Read, Handler: handle(s.serveDetails)},
		{Pattern: "DELETE /api/jobs/{id}", Role: httproute.Submit, Handler: s.withRecord(s.serveDelete)},
		{Pattern: "POST /api/jobs/{id}/stop", Role: httproute.Submit, Handler: s.withRecord(s.serveStop)},
		{Pattern: "GET /api/jobs/{id}/logs", Role: httproute.Read, Handler: s.withRecord(s.serveLog)},
		{Pattern: "GET /api/jobs/{id}/logs/tail", Role: httproute.Read, Handler: s.withRecord(s.serveTail)},
		{Pattern: "GET /api/jobs/{id}/logs/page", Role: httproute.Read, Handler: s.withRecord(s.servePage)},
	}
}

// refusalError is an answer other than 200.
type refusalError struct {
	status int
	text   string
}

// Error returns the body of the answer.
func (e *refusalError) Error() string { return e.text }

func refuse(status int, format string, args ...any) error {
	return &refusalError{status: status, text: fmt.Sprintf(format, args...)}
}

// handle adapts a function that answers a request, or returns an error before it has written anything. Errors are plain
// text, which Ray's client shows to its user.
func handle(serve func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := serve(w, r)
		refusal, refused := errors.AsType[*refusalError](err)
		switch {
		case err == nil:
		case refused:
			http.Error(w, refusal.text, refusal.status)
		case errors.Is(err, errNotFound):
			http.Error(w, fmt.Sprintf("Job %s does not exist", r.PathValue("id")), http.StatusNotFound)
		case errors.Is(err, errUnreadable):
			http.Error(w, err.Error(), http.StatusInternalServerError)
		default: // The control plane or another node has not answered.
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	}
}

// withRecord gives a function the submission that the path names, by its own id or by its driver's.
func (s *service) withRecord(serve func(http.ResponseWriter, *http.Request, submission.Stored) error) http.HandlerFunc {
	return handle(func(w http.ResponseWriter, r *http.Request) error {
		stored, driver, err := s.find(r)
		switch {
		case err != nil:
			return err
		case driver != nil:
			return refuse(http.StatusBadRequest,
				`Job %s was not submitted, but is a plain driver. Use "mobula logs" or "mobula stop" for it.`,
				r.PathValue("id"))
		}
		return serve(w, r, stored)
	})
}

// find returns the submission or the plain driver that the path names.
func (s *service) find(r *http.Request) (_ submission.Stored, driver *submission.Details, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	name := r.PathValue("id")
	if err := submission.CheckID(name); err != nil {
		return submission.Stored{}, nil, refuse(http.StatusBadRequest, "%v", err)
	}
	stored, err := s.get(ctx, name)
	if _, notJob := id.Parse[id.Job](name); !errors.Is(err, errNotFound) || notJob != nil {
		return stored, nil, err
	}
	all, err := s.listDetails(ctx)
	switch i := slices.IndexFunc(all, func(d submission.Details) bool { return d.HasJob(name) }); {
	case i < 0:
		return stored, nil, cmp.Or(err, errNotFound)
	case all[i].SubmissionID == nil:
		return stored, &all[i], nil
	default:
		stored, err = s.get(ctx, *all[i].SubmissionID)
		return stored, nil, err
	}
}

func (s *service) serveSubmit(w http.ResponseWriter, r *http.Request) error {
	var request submission.Request
	if !httproute.ReadJSON(w, r, submission.RequestBytesMax, &request) {
		return nil
	}
	if err := request.CheckSize(); err != nil {
		return refuse(http.StatusRequestEntityTooLarge, "%v", err)
	}
	request.SubmissionID, request.JobID = cmp.Or(request.SubmissionID, request.JobID, "raysubmit_"+rand.Text()[:16]), ""
	if err := request.Check(); err != nil {
		return refuse(http.StatusBadRequest, "%v", err)
	}
	switch err := s.submit(request); {
	case errors.Is(err, errExists): // KubeRay looks for this status and these words.
		return refuse(http.StatusInternalServerError,
			"Job with submission_id %s already exists. Please use a different submission_id.", request.SubmissionID)
	case errors.Is(err, errPackageTooLarge):
		return refuse(http.StatusRequestEntityTooLarge,
			"A job with retries keeps its packages in the control plane, but %v.", err)
	case errors.Is(err, errStoredFull):
		return refuse(http.StatusInsufficientStorage,
			"A job with retries keeps its packages in the control plane, but %v.", err)
	case errors.Is(err, errBusy):
		return refuse(http.StatusTooManyRequests, "%v", err)
	case err != nil:
		return err
	}
	s.log.Info("a job was submitted", "submission", request.SubmissionID, "token",
		httproute.CallerOf(r.Context()).TokenID)
	httproute.WriteJSON(w, http.StatusOK, map[string]string{
		"job_id": request.SubmissionID, "submission_id": request.SubmissionID,
	})
	return nil
}

// visible returns details as the caller may see them.
func visible(r *http.Request, d submission.Details) submission.Details {
	d = d.WithoutLogins()
	if httproute.CallerOf(r.Context()).Role < httproute.Submit {
		d.RuntimeEnv = d.RuntimeEnv.Redacted()
	}
	return d
}

func (s *service) serveList(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	all, err := s.listDetails(ctx)
	if err != nil {
		return err
	}
	for i, d := range all {
		all[i] = visible(r, d)
	}
	httproute.WriteJSON(w, http.StatusOK, all)
	return nil
}

func (s *service) serveDetails(w http.ResponseWriter, r *http.Request) error {
	switch stored, driver, err := s.find(r); {
	case err != nil:
		return err
	case driver != nil:
		httproute.WriteJSON(w, http.StatusOK, driver)
	default:
		d, err := s.details(r.Context(), stored.Record)
		if err != nil {
			return err
		}
		httproute.WriteJSON(w, http.StatusOK, visible(r, d))
	}
	return nil
}

func (s *service) serveStop(w http.ResponseWriter, r *http.Request, stored submission.Stored) error {
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	stopped, err := s.requestStop(ctx, stored.Record)
	if err == nil {
		httproute.WriteJSON(w, http.StatusOK, map[string]bool{"stopped": stopped})
	}
	return err
}

func (s *service) serveDelete(w http.ResponseWriter, r *http.Request, stored submission.Stored) error {
	if !stored.Status.Final() {
		return refuse(http.StatusInternalServerError,
			"Attempted to delete job '%s', but it is in a non-terminal state %s. Stop it first.",
			stored.ID(), stored.Status)
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	err := s.store.delete(ctx, stored)
	if err == nil {
		httproute.WriteJSON(w, http.StatusOK, map[string]bool{"deleted": true})
	}
	return err
}

func packageName(r *http.Request) (string, error) {
	name := r.PathValue("name")
	if err := submission.CheckPackageName(name); err != nil {
		return "", refuse(http.StatusBadRequest, "%v", err)
	}
	return name, nil
}

func (s *service) servePackageCheck(_ http.ResponseWriter, r *http.Request) error {
	name, err := packageName(r)
	if err == nil && !s.packages.renew(name) {
		return refuse(http.StatusNotFound, "Package %s%s does not exist", submission.PackageScheme, name)
	}
	return err
}

func (s *service) serveUpload(w http.ResponseWriter, r *http.Request) error {
	name, err := packageName(r)
	if err != nil {
		return err
	}
	tooLarge := refuse(http.StatusRequestEntityTooLarge,
		"The package is larger than %d MiB. Leave files out with .gitignore or with excludes.",
		submission.PackageBytesMax>>20)
	if r.ContentLength > submission.PackageBytesMax {
		return tooLarge
	}
	ctx, cancel := context.WithTimeout(r.Context(), uploadTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	control := http.NewResponseController(w)
	if err := errors.Join(control.SetReadDeadline(deadline),
		control.SetWriteDeadline(deadline.Add(callTimeout))); err != nil {
		return err
	}
	// It fails only if the connection is closed.
	defer context.AfterFunc(r.Context(), func() { _ = control.SetReadDeadline(time.Now()) })()
	select {
	case s.packages.uploads <- struct{}{}:
		defer func() { <-s.packages.uploads }()
	case <-ctx.Done():
		return refuse(http.StatusServiceUnavailable, "The upload has waited too long for %d other uploads.", uploadsMax)
	}
	err = s.packages.put(name, http.MaxBytesReader(w, r.Body, submission.PackageBytesMax))
	_, exceeded := errors.AsType[*http.MaxBytesError](err)
	switch _, ofDisk := errors.AsType[*fs.PathError](err); {
	case err == nil:
		return nil
	case exceeded:
		return tooLarge
	case errors.Is(err, errBadPackage):
		return refuse(http.StatusBadRequest, "%v", err)
	case ofDisk || errors.Is(err, errPackagesFull):
		return refuse(http.StatusInsufficientStorage, "The package cannot be stored: %v", err)
	default:
		return refuse(http.StatusBadRequest, "The upload is incomplete: %v", err)
	}
}
