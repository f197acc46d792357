package registry

// unlistedName is the subdirectory, in each registry directory, with the entries of unlisted nodes.
const unlistedName = "unlisted"

// NewUnlisted returns the registration of a node of a test cluster. [Find] finds it by a HOST:PORT, but never for Auto.
func NewUnlisted(dir string) *Registration {
	return &Registration{folder: unlistedName, entry: entry{Version: version, Dir: dir}}
}
