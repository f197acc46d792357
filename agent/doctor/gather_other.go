//go:build !linux || portable

package doctor

import "context"

// gatherSystem adds nothing, because no worker runs on this system.
func gatherSystem(context.Context, Config, *Facts) {}
