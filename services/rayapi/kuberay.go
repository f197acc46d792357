package rayapi

import (
	"math"
	"os"
	"time"
)

// endpointDelay allows for the start of the proxies, and for one period of a worker's readiness probe, which is five
// seconds.
const endpointDelay = 10 * time.Second

func underKubeRay() bool { return os.Getenv("KUBERAY_GEN_RAY_START_CMD") != "" }

// delayRunningStatus reports the applications that were deployed within the last endpointDelay as DEPLOYING instead of
// RUNNING.
//
// KubeRay moves a service to a new cluster as soon as its applications run, even if no pod is an endpoint yet. An
// application can start between two checks of the proxies' health. The service would then refuse connections until the
// next check.
func delayRunningStatus(applications Row, now time.Time) {
	for name := range applications {
		app := cell[Row](applications, name)
		// It is negative if the controller's clock is ahead.
		age := float64(now.UnixMilli())/1000 - cell[float64](app, "last_deployed_time_s")
		if app["status"] == "RUNNING" && math.Abs(age) < endpointDelay.Seconds() {
			app["status"], app["message"] = "DEPLOYING",
				"The replicas run. Kubernetes needs a few seconds to notice that their pods are ready."
		}
	}
}
