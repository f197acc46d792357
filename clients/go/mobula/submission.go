package mobula

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mobula-dev/mobula/internal/id"
)

// The variables with which the supervisor of a submission starts its entrypoint. See services/jobs/internal/supervisor.
const envJobConfig, envSubmissionDir = "RAY_JOB_CONFIG_JSON_ENV_VAR", "MOBULA_SUBMISSION_DIR"

// inheritSubmission gives the workers of a submitted program the variables and the working directory of its submission.
// Options take precedence.
func (c *initConfig) inheritSubmission() {
	dir := os.Getenv(envSubmissionDir)
	var config struct {
		RuntimeEnv struct {
			EnvVars    map[string]string `json:"env_vars"`
			WorkingDir string            `json:"working_dir"`
		} `json:"runtime_env"`
	}
	if dir == "" || json.Unmarshal([]byte(os.Getenv(envJobConfig)), &config) != nil {
		return
	}
	for name := range config.RuntimeEnv.EnvVars {
		if _, given := c.workerEnv[name]; !given {
			c.workerEnv[name] = os.Getenv(name) // The supervisor has expanded the value.
		}
	}
	if config.RuntimeEnv.WorkingDir != "" {
		c.workingDir = cmp.Or(c.workingDir, filepath.Join(dir, "work"))
	}
}

// reportToSubmission tells the supervisor of a submitted program which job the program has become. If that fails, the
// submission shows no job.
func reportToSubmission(job id.Job) {
	dir := os.Getenv(envSubmissionDir)
	if dir == "" {
		return
	}
	if f, err := os.OpenFile(filepath.Join(dir, "drivers"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err == nil {
		_, _ = fmt.Fprintf(f, "%v %d\n", job, os.Getpid())
		_ = f.Close()
	}
}
