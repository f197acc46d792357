package machine

import (
	"io/fs"
	"strconv"
	"strings"
)

// Traffic is a number of bytes that have crossed the network.
type Traffic struct{ Received, Sent uint64 }

// Traffic returns the sum over all network interfaces except loopback. It is zero if the system does not report it.
func (m *Machine) Traffic() Traffic {
	text, _ := fs.ReadFile(m.root, "proc/net/dev") // Without the file, there is no interface to count.
	var t Traffic
	for line := range strings.Lines(string(text)) {
		// After "name:" come eight counters for receiving and eight for sending. The first of each is bytes.
		name, counters, _ := strings.Cut(line, ":")
		fields := strings.Fields(counters)
		if len(fields) < 16 || strings.TrimSpace(name) == "lo" {
			continue
		}
		received, _ := strconv.ParseUint(fields[0], 10, 64)
		sent, _ := strconv.ParseUint(fields[8], 10, 64)
		t.Received += received
		t.Sent += sent
	}
	return t
}
