package wire

// RefsPerFrame is the largest number of refs that an encoded value lists. Their ids fill most of a frame.
const RefsPerFrame = 50_000

// RefsOmitted replaces the list in a stored value with more than RefsPerFrame refs. It is one object id of zeros. Only
// the stored layout then has the refs.
const RefsOmitted = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
