package session

import (
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/option"
)

// ErrNoPriorities refuses a job's priority that the node would ignore.
var ErrNoPriorities = errors.New("the node has an earlier version, which has no priorities: upgrade it")

// CheckJobOptions returns an error if the node would ignore an option of the job.
func CheckJobOptions(h *mobulav1.Hello, w *mobulav1.Welcome) error {
	switch {
	case h.GetPriority() != 0 && !w.GetPriorities():
		return ErrNoPriorities
	case h.GetSpeculativeAttempts() != 0 && !w.GetSpeculation():
		return errors.New("the node has an earlier version, which would ignore MOBULA_SPECULATIVE_ATTEMPTS: upgrade it")
	default:
		return nil
	}
}

// TemplateSource makes a template the first time that a session needs it. Its Key identifies it within the process.
type TemplateSource interface {
	// Key returns a value that is equal for equal templates.
	Key() any
	// Template builds the frame; the session sets the id.
	Template() *mobulav1.Template
}

type templateKey = any

// templatesMax is how many templates a session keeps registered. A program may make more: one for each name of an
// actor.
const templatesMax = 4096

// templates are those that the node knows by number. Guarded by the session's mu.
type templates struct {
	numbers map[templateKey]uint32
	keys    []templateKey // by number, from 1; nil where the number is free
	next    int           // place in keys of the one that goes next, when there are templatesMax
}

// take returns a number for a new template. When all are used it is that of the one that was registered longest ago,
// and reports that the node must be told first that this one goes.
func (t *templates) take() (number uint32, used bool) {
	if len(t.keys) < templatesMax {
		t.keys = append(t.keys, nil)
		return uint32(len(t.keys)), false
	}
	at := t.next
	t.next = (t.next + 1) % templatesMax
	key := t.keys[at]
	if key != nil {
		delete(t.numbers, key)
		t.keys[at] = nil
	}
	return uint32(at + 1), key != nil
}

// templateLocked returns the number of a template, registering it first if it is new. Whoever asks names it in the next
// frame: nobody else can have it given back in between.
func (s *Session) templateLocked(src TemplateSource) (uint32, error) {
	t, key := &s.templates, src.Key()
	if n, ok := t.numbers[key]; ok {
		return n, nil
	}
	m := src.Template()
	if err := option.CheckApplied(m.GetOptions(), s.Welcome()); err != nil {
		return 0, err
	}
	number, used := t.take()
	if used {
		if err := s.sendLocked(mobulav1.FrameKind_FRAME_KIND_TEMPLATE, &mobulav1.Template{Id: number}); err != nil {
			return 0, fmt.Errorf("give back a template: %w", err)
		}
	}
	m.Id = number
	if err := s.sendLocked(mobulav1.FrameKind_FRAME_KIND_TEMPLATE, m); err != nil {
		if int(number) == len(t.keys) && len(t.keys) < templatesMax {
			t.keys = t.keys[:number-1] // the node has not seen it, and counts on
		}
		return 0, fmt.Errorf("register %s: %w", m.GetName(), err)
	}
	t.numbers[key], t.keys[number-1] = number, key
	return number, nil
}
