package state

import "math/bits"

// SlotCount is the fixed number of slots into which everything with an id hashes.
const SlotCount = 256

// clusterSlot holds the tables that are not spread: nodes, jobs, names, functions, keys, placement groups.
const clusterSlot = 0

// SlotOf returns the slot of a task, an object or an actor: that of its first 16 bytes, which are the task's. It is
// part of the format of stored data and never changes: 64-bit FNV-1a, folded.
func SlotOf(id []byte) uint8 {
	const offset, prime = 14695981039346656037, 1099511628211
	h := uint64(offset)
	for _, b := range id[:min(len(id), idSize)] {
		h = (h ^ uint64(b)) * prime
	}
	h ^= h >> 32
	h ^= h >> 16
	h ^= h >> 8
	return uint8(h)
}

// Slots is a set of slots, one bit each, the lowest bit of the first byte for slot 0.
type Slots [SlotCount / 8]byte

// AllSlots returns the set of all slots: what the only shard of a cluster owns.
func AllSlots() Slots {
	var s Slots
	for i := range s {
		s[i] = 0xff
	}
	return s
}

// Has reports whether the set holds the slot.
func (s *Slots) Has(slot uint8) bool { return s[slot/8]&(1<<(slot%8)) != 0 }

// Remove takes a slot out of the set.
func (s *Slots) Remove(slot uint8) { s[slot/8] &^= 1 << (slot % 8) }

// ShardOf returns the shard that owns a slot when there are so many shards. Each new shard takes half the slots of one
// older shard and leaves all others alone, so shards are equal in size when their number is a power of two.
func ShardOf(slot uint8, shards int) int {
	shard := int(slot) % (1 << bits.Len(uint(shards-1)))
	if shard >= shards {
		return ParentOf(shard)
	}
	return shard
}

// ParentOf returns the shard from which a shard other than 0 takes its slots.
func ParentOf(shard int) int { return shard &^ (1 << (bits.Len(uint(shard)) - 1)) }

// SlotsOf returns the slots that a shard owns when there are so many shards.
func SlotsOf(shard, shards int) Slots {
	slots := AllSlots()
	for slot := range SlotCount {
		if ShardOf(uint8(slot), shards) != shard {
			slots.Remove(uint8(slot))
		}
	}
	return slots
}
