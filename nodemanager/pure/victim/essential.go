package victim

import "strings"

// IsEssential reports whether an actor's class is a controller or a proxy of Mobula's or Ray's libraries, or the
// supervisor of a submission. The death of such an actor stops the work of many others.
func IsEssential(class string) bool {
	if !strings.HasPrefix(class, "mobula.") && !strings.HasPrefix(class, "ray.") {
		return false
	}
	switch class[strings.LastIndexByte(class, '.')+1:] {
	case "ServeController", "ServeLauncher", "ServeOwner", "ServeProxy", "_SplitCoordinator", "_RegistryActor",
		"Supervisor":
		return true
	case "ProxyActor", "HAProxyManager", "TrainController", "SynchronizationActor", "SplitCoordinator", "_StatsActor",
		"_AutoscalingCoordinatorActor": // These are Ray's.
		return true
	default:
		return false
	}
}
