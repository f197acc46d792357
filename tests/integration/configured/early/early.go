// Package early records the environment that a subprocess would inherit while the program is initialized. It imports
// only os, so it is initialized long before Mobula's runtime.
package early

import "os"

// Environment is that environment.
var Environment = os.Environ()
