package httpapi

import (
	"net/http"
	"time"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/rayversion"
)

func versionRoutes(node dashboardconfig.Node) []httproute.Route {
	version := map[string]string{
		"version":      "4",
		"ray_version":  rayversion.Version,
		"ray_commit":   "mobula-" + node.Version,
		"session_name": time.Now().Format("session_2006-01-02_15-04-05"),
	}
	describe := func(w http.ResponseWriter, _ *http.Request) { httproute.WriteJSON(w, http.StatusOK, version) }
	return []httproute.Route{
		{Pattern: "GET /api/version", Role: httproute.Read, Handler: describe},
		{Pattern: "GET /api/ray/version", Role: httproute.Read, Handler: describe},
	}
}
