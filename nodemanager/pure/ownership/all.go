package ownership

import "iter"

// All yields every object, in unspecified order. The directory may change between two objects: a removed object is not
// yielded, and an added object may or may not be. The caller can thus build a long list in pieces and do other work in
// between. A node has millions of objects, so All is meant for listings that users request, not for frequent events.
func (d *Directory) All() iter.Seq[*Object] {
	return func(yield func(*Object) bool) {
		for o := range d.objects.all() {
			d.scanned++
			if !yield(o) {
				return
			}
		}
	}
}

// Scanned returns how many objects All has yielded in total. Tests use it to check that an event does not scan the
// directory.
func (d *Directory) Scanned() int { return d.scanned }
