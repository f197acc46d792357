package cluster

// Compress encodes the seeds of a request for a summary.
var Compress = compress
