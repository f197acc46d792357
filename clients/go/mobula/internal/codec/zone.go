package codec

import (
	"bytes"
	"encoding/binary"
	"math"
	"strings"
	"sync"
	"time"
)

// A timestamp has no room for a zone, and earlier readers refuse new extensions. So the zones of a value's times are in
// a table, which is the last buffer of the value. The metadata does not mention that buffer, so earlier readers ignore
// it. After zonesMagic, each entry has:
//
//	u64  the position in the metadata at which the timestamp ends
//	i32  the offset from UTC in seconds
//	u8   the length of the name, and then the name
const (
	zonesMagic    = "MOBULAZ\x01"
	zoneEntryHead = 13
)

// zone is the zone of one time.
type zone struct {
	offset int
	// name is a name of the IANA database if it has a slash, and otherwise an abbreviation. It may be empty.
	name string
}

// zone adds the zone of t, which was just written, to the table. The keys of maps are sent in UTC, because equal keys
// must be equal bytes.
func (e *Encoder) zone(t *time.Time) {
	location := t.Location()
	if location == time.UTC || e.inKey {
		return
	}
	name, offset := t.Zone()
	if full := location.String(); strings.Contains(full, "/") {
		name = full
	}
	if offset == 0 && name == "UTC" {
		return
	}
	if len(name) > math.MaxUint8 {
		name = ""
	}
	if len(e.zones) == 0 {
		e.zones = append(e.zones, zonesMagic...)
	}
	e.zones = binary.LittleEndian.AppendUint64(e.zones, uint64(len(e.meta)))
	e.zones = append(append(appendU32(e.zones, uint32(offset)), byte(len(name))), name...)
}

// inZone returns t, which was just read, in the zone that it was sent with.
func (d *Decoder) inZone(t time.Time) (time.Time, error) {
	if len(d.buffers) == 0 {
		return t, nil
	}
	if d.zones == nil {
		table, ok := bytes.CutPrefix(d.buffers[len(d.buffers)-1], []byte(zonesMagic))
		if !ok {
			return t, nil
		}
		d.zones = map[uint64]zone{}
		for len(table) > 0 {
			if len(table) < zoneEntryHead || len(table) < zoneEntryHead+int(table[zoneEntryHead-1]) {
				return t, d.malformed("the table of time zones is truncated")
			}
			end := zoneEntryHead + int(table[zoneEntryHead-1])
			d.zones[binary.LittleEndian.Uint64(table)] = zone{
				int(int32(binary.LittleEndian.Uint32(table[8:]))), string(table[zoneEntryHead:end]),
			}
			table = table[end:]
		}
	}
	if z, ok := d.zones[uint64(d.pos)]; ok {
		return z.apply(t), nil
	}
	return t, nil
}

// apply returns t in the zone. The offset is always the sender's: a location of this machine is used only if it agrees.
func (z zone) apply(t time.Time) time.Time {
	if location := loadLocation(z.name); location != nil {
		if _, offset := t.In(location).Zone(); offset == z.offset {
			return t.In(location)
		}
	}
	if name, offset := t.Local().Zone(); name == z.name && offset == z.offset {
		return t.Local()
	}
	return t.In(time.FixedZone(z.name, z.offset))
}

// locationsMax bounds the cache of locations. The IANA database has about 600 names.
const locationsMax = 1024

// locations caches the results of time.LoadLocation, which reads a file. A name that this machine does not know has
// nil.
var locations = struct {
	mu     sync.Mutex
	byName map[string]*time.Location // guarded by mu
}{byName: map[string]*time.Location{}}

// loadLocation returns the location with an IANA name, or nil.
func loadLocation(name string) *time.Location {
	if !strings.Contains(name, "/") {
		return nil
	}
	locations.mu.Lock()
	defer locations.mu.Unlock()
	location, known := locations.byName[name]
	if !known && len(locations.byName) < locationsMax {
		location, _ = time.LoadLocation(name) // nil if the name is unknown
		locations.byName[name] = location
	}
	return location
}
