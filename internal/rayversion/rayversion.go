// Package rayversion names the release of Ray whose interfaces Mobula offers. Ray's clients and KubeRay compare it with
// their own.
package rayversion

// Version is that release. It equals mobula.ray.__version__ of the Python client.
const Version = "2.60.0"
