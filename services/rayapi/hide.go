package rayapi

import (
	"encoding/json"
	"net/http"

	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/redact"
)

// hidden replaces the value of an environment variable, as it does on the dashboard.
const hidden = "(hidden)"

// hidesEnvVars reports whether the sender of a request may not see the values of environment variables. Anyone who can
// run code can read them anyway.
func hidesEnvVars(r *http.Request) bool {
	return httproute.CallerOf(r.Context()).Role < httproute.Submit
}

// hideEnvVars hides the values of env_vars at any depth of a value, in place.
func hideEnvVars(value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			hideEnvVars(item)
		}
	case Row:
		for key, item := range v {
			switch key {
			case "env_vars":
				v[key] = withoutValues(item)
			case "serialized_runtime_env":
				v[key] = serializedWithoutValues(item)
			default:
				hideEnvVars(item)
			}
		}
	}
}

// withoutLogins returns a value for an answer, without the secrets in its URLs. No role sees those.
func withoutLogins(value any) json.RawMessage {
	text, _ := json.Marshal(value) // It was parsed from JSON.
	return json.RawMessage(redact.URLs(string(text)))
}

func withoutValues(envVars any) any {
	vars, isMap := envVars.(Row)
	if !isMap && envVars != nil {
		return hidden
	}
	for name := range vars {
		vars[name] = hidden
	}
	return envVars
}

func serializedWithoutValues(runtimeEnv any) string {
	var env Row
	if s, _ := runtimeEnv.(string); json.Unmarshal([]byte(s), &env) != nil {
		return hidden
	}
	hideEnvVars(env)
	s, _ := json.Marshal(env) // It was just parsed.
	return string(s)
}
