package telemetry

import (
	"context"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/baggage"
)

// baggageBytesMax and baggageEntriesMax are the lowest limits that the W3C standard allows.
const (
	baggageBytesMax   = 8192 // limits.md: baggageBytes
	baggageEntriesMax = 64   // limits.md: baggageEntries
)

// InjectBaggage returns the W3C form of the baggage of ctx, in sorted order. It leaves out the entries that do not fit.
// Without baggage it allocates nothing.
func InjectBaggage(ctx context.Context) string {
	bag := baggage.FromContext(ctx)
	if bag.Len() == 0 {
		return ""
	}
	entries := strings.Split(bag.String(), ",")
	slices.Sort(entries)
	kept, room := entries[:0], baggageBytesMax+len(",")
	for _, entry := range entries {
		if len(entry) < room && len(kept) < baggageEntriesMax {
			kept, room = append(kept, entry), room-len(entry)-len(",")
		}
	}
	return strings.Join(kept, ",")
}

// ExtractBaggage returns a context that has the caller's baggage.
func ExtractBaggage(ctx context.Context, header string) context.Context {
	if header == "" {
		return ctx
	}
	bag, _ := baggage.Parse(header) // Malformed baggage must not fail a call.
	return baggage.ContextWithBaggage(ctx, bag)
}
