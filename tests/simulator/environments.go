package simulator

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file has the environments of actors, and the periods in which nodes cannot provide them.

const (
	// plainVariable is set in the workers of a plain environment.
	plainVariable = "SIMULATED_ENVIRONMENT"
	// environmentTime is how long an actor may wait after its environment was repaired. A node repeats the error of a
	// setup for a minute, and the actor tries to restart every 30 seconds.
	environmentTime = 2 * time.Minute
)

// These counts show that the fault has had an effect.
const (
	failedSetup = "failed setup of an environment"
	failedStart = "failed start of a worker"
)

// setEnvironment gives the template of an actor an environment. Only Python has environments that are built.
func setEnvironment(m *mobulav1.Template, e scenario.Environment) {
	switch e {
	case scenario.BuiltEnvironment:
		m.Language, m.Options.RuntimeEnv = mobulav1.Language_LANGUAGE_PYTHON, `{"pip":["ledger"]}`
	case scenario.PlainEnvironment:
		m.Options.Env = map[string]string{plainVariable: "1"}
	default:
	}
}

// languageOf returns the language that a node expects of a worker.
func languageOf(spec workerpool.Spec) mobulav1.Language {
	if name := spec.Env[runtimeenv.LanguageVariable]; name != "" {
		return mobulav1.Language(mobulav1.Language_value[name])
	}
	return mobulav1.Language_LANGUAGE_GO
}

// exitAtStart returns the exit code of a process that opens no session, because it only sets up an environment or
// because its environment is broken. exits is false for any other process.
func exitAtStart(h *history, m *machine, spec workerpool.Spec) (code int, exits bool) {
	setsUp := spec.Env[runtimeenv.SetupOnlyVariable] != ""
	switch broken := slices.ContainsFunc(h.brokenEnvironments, func(d *disturbance) bool {
		return (d.machine == nil || d.machine == m) && d.until > h.clock.Now()
	}); {
	case broken && setsUp:
		h.counts[failedSetup]++
		h.event("%v cannot set up an environment", m.node)
		return 1, true
	case broken && spec.Env[plainVariable] != "":
		h.counts[failedStart]++
		h.event("%v cannot start a worker", m.node)
		return 1, true
	default:
		return 0, setsUp
	}
}

// mayLackEnvironment reports whether some node may have refused the environment of an actor since some time.
func mayLackEnvironment(h *history, x *work, since time.Duration) bool {
	return x.op.Environment != "" &&
		slices.ContainsFunc(h.brokenEnvironments, func(d *disturbance) bool { return d.until+environmentTime > since })
}
