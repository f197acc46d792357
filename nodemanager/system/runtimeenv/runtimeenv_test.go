package runtimeenv

import (
	"testing"
	"time"
)

func TestARuntimeEnvironmentIsRead(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text    string
		builds  bool
		timeout time.Duration
	}{
		{"", false, SetupTimeout},
		{`{"env_vars":{"A":"1"},"_private":"field"}`, false, SetupTimeout},
		{`{"weights":"for a plugin"}`, true, SetupTimeout},
		{`{"worker_process_setup_hook":"m.f"}`, false, SetupTimeout},
		{`{"pip":{"packages":["x"]},"config":{"setup_timeout_seconds":2.5}}`, true, 2500 * time.Millisecond},
		{`{"uv":{"packages":["x"]},"config":{"setup_timeout_seconds":-1}}`, true, setupForever},
		{`{"working_dir":"file:///x"}`, false, SetupTimeout},
		{`{"working_dir":"file:///x.zip"}`, true, SetupTimeout},
		{`{"py_modules":["file:///x","https://h/m"]}`, true, SetupTimeout},
		{`{"py_executable":"python"}`, true, SetupTimeout},
	} {
		r, err := Parse(c.text)
		if err != nil || r.Builds() != c.builds || r.timeout() != c.timeout {
			t.Errorf("%s: builds %v, within %v, error %v", c.text, r.Builds(), r.timeout(), err)
		}
	}
}

func FuzzRuntimeEnv(f *testing.F) {
	f.Add(`{"working_dir":"/"}`)
	f.Add(`{"pip":[],"config":{"start":"spawn","setup_timeout_seconds":1e300}}`)
	f.Add(`{"env_vars":{"A":"${A}${"}}`)
	f.Fuzz(func(t *testing.T, text string) {
		r, err := Parse(text)
		if err != nil {
			return
		}
		if d := r.timeout(); d <= 0 && r.Config.SetupTimeoutSeconds != 0 && r.Config.SetupTimeoutSeconds > 1e-9 {
			t.Errorf("%q has a timeout of %v", text, d)
		}
		for _, v := range r.EnvVars {
			expand(v, r.EnvVars)
		}
	})
}
