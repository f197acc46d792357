//go:build !linux || portable

package doctor

import "context"

// gatherSystem only names the back end, because the other checks are about Linux.
func gatherSystem(_ context.Context, _ Config, f *Facts) { f.OS += " with the portable back end" }
