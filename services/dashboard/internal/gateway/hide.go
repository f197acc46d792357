package gateway

import (
	"encoding/json"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// hidden replaces the value of an environment variable.
const hidden = "(hidden)"

// runtimeEnvField is the name that every schema uses for a runtime environment in JSON.
const runtimeEnvField = "runtime_env"

// hasRuntimeEnv reports whether a type of message has a field for a runtime environment, at any depth. It skips the
// types in seen.
func hasRuntimeEnv(d protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) bool {
	if d == nil || seen[d.FullName()] {
		return false
	}
	seen[d.FullName()] = true
	for i := range d.Fields().Len() {
		if field := d.Fields().Get(i); field.Name() == runtimeEnvField || hasRuntimeEnv(field.Message(), seen) {
			return true
		}
	}
	return false
}

// hideEnvVars hides the values of env_vars in all runtime environments of a message, at any depth.
func hideEnvVars(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.IsMap():
			if field.MapValue().Message() != nil {
				v.Map().Range(func(_ protoreflect.MapKey, item protoreflect.Value) bool {
					hideEnvVars(item.Message())
					return true
				})
			}
		case field.Message() != nil && field.IsList():
			for i := range v.List().Len() {
				hideEnvVars(v.List().Get(i).Message())
			}
		case field.Message() != nil:
			hideEnvVars(v.Message())
		case field.Name() == runtimeEnvField && field.Kind() == protoreflect.StringKind && !field.IsList():
			m.Set(field, protoreflect.ValueOfString(withoutValues(v.String())))
		}
		return true
	})
}

// withoutValues returns a runtime environment without the values of its env_vars. If the text cannot be parsed, all of
// it is hidden.
func withoutValues(runtimeEnv string) string {
	const allHidden = `{"env_vars":"` + hidden + `"}`
	var env map[string]json.RawMessage
	if json.Unmarshal([]byte(runtimeEnv), &env) != nil {
		return allHidden
	}
	if env["env_vars"] == nil {
		return runtimeEnv
	}
	var vars map[string]any
	if json.Unmarshal(env["env_vars"], &vars) != nil {
		return allHidden
	}
	for name := range vars {
		vars[name] = hidden
	}
	env["env_vars"], _ = json.Marshal(vars) // Strings always encode.
	text, _ := json.Marshal(env)            // Its values were just parsed or encoded.
	return string(text)
}
