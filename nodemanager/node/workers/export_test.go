package workers

const (
	BuildersMin      = buildersMin
	EnvironmentRetry = environmentRetry
	PreloadVariable  = envPreload
	ServeNode        = serveNode
)

var (
	AddImports = addImports
	OnLine     = (*Output).onLine
	WorkerSpec = (*Table).workerSpec
)

// CountSetups returns the number of setups that run or are queued.
func CountSetups(eb *EnvBuilder) int { return len(eb.builders.running) + len(eb.builders.queue) }

// ForgetExits empties the list of recent exits.
func ForgetExits(wt *Table) { wt.exits = nil }
