// Package listlimit reads the variables with which Ray's users allow longer listings of the state API.
package listlimit

import (
	"os"
	"strconv"
)

// Default is the highest limit of a listing unless a variable raises it.
const Default = 10_000 // limits.md: listRows

// FromEnvironment returns the highest limit that this process's variables allow. A value that is not a number above
// Default has no effect. Ray has one variable for the rows that are fetched and one for the rows that are returned.
// Mobula fetches pages, so either is enough.
func FromEnvironment() uint32 {
	limit := int64(Default)
	for _, name := range []string{"RAY_MAX_LIMIT_FROM_API_SERVER", "RAY_MAX_LIMIT_FROM_DATA_SOURCE"} {
		// A malformed value gives 0, and a huge one gives the largest int32.
		n, _ := strconv.ParseInt(os.Getenv(name), 10, 32)
		limit = max(limit, n)
	}
	return uint32(limit)
}
