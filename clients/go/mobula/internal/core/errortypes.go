package core

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"syscall"
)

// errorTypes are the errors that have a name in every program that registers them: the users' own, and the common ones
// of the standard library. Errors without a name are known only among processes of one program (see link).
var errorTypes = standardErrors()

type errorRegistry struct {
	mu        sync.RWMutex // guards the fields below
	byName    map[string]registeredError
	byType    map[reflect.Type]string
	sentinels map[error]string
}

// registeredError is a type of errors or one error.
type registeredError struct {
	typ      reflect.Type
	sentinel error
	standard bool // users may give its name to their own
}

// standardErrors returns a registry of what a program expects to find without a word.
func standardErrors() *errorRegistry {
	r := &errorRegistry{
		byName:    make(map[string]registeredError),
		byType:    make(map[reflect.Type]string),
		sentinels: make(map[error]string),
	}
	for name, err := range map[string]error{
		"context.Canceled":         context.Canceled,
		"context.DeadlineExceeded": context.DeadlineExceeded,
		"errors.ErrUnsupported":    errors.ErrUnsupported,
		"io.EOF":                   io.EOF,
		"io.ErrUnexpectedEOF":      io.ErrUnexpectedEOF,
		"io.ErrClosedPipe":         io.ErrClosedPipe,
		"io.ErrShortWrite":         io.ErrShortWrite,
		"io.ErrShortBuffer":        io.ErrShortBuffer,
		"io.ErrNoProgress":         io.ErrNoProgress,
		"fs.ErrNotExist":           fs.ErrNotExist,
		"fs.ErrExist":              fs.ErrExist,
		"fs.ErrPermission":         fs.ErrPermission,
		"fs.ErrInvalid":            fs.ErrInvalid,
		"fs.ErrClosed":             fs.ErrClosed,
		"os.ErrDeadlineExceeded":   os.ErrDeadlineExceeded,
		"os.ErrProcessDone":        os.ErrProcessDone,
		"net.ErrClosed":            net.ErrClosed,
		"strconv.ErrRange":         strconv.ErrRange,
		"strconv.ErrSyntax":        strconv.ErrSyntax,
		"csv.ErrFieldCount":        csv.ErrFieldCount, // csv.ParseError compares its cause with ==
	} {
		r.byName[name] = registeredError{sentinel: err, standard: true}
		r.sentinels[err] = name
	}
	for _, t := range []reflect.Type{
		reflect.TypeFor[syscall.Errno](), reflect.TypeFor[*fs.PathError](), reflect.TypeFor[*os.LinkError](),
		reflect.TypeFor[*os.SyscallError](), reflect.TypeFor[*strconv.NumError](), reflect.TypeFor[*net.DNSError](),
		// errors.As finds these as a net.Error too
		reflect.TypeFor[*net.OpError](), reflect.TypeFor[*net.AddrError](), reflect.TypeFor[*url.Error](),
	} {
		name := t.String() // "*fs.PathError"
		r.byName[name] = registeredError{typ: t, standard: true}
		r.byType[t] = name
	}
	return r
}

// RegisterErrorType lets errors of type T cross to programs that register the same name, and lets retry options name
// them.
func RegisterErrorType[T error](name string) error {
	t := reflect.TypeFor[T]()
	if t.Kind() == reflect.Interface {
		return fmt.Errorf("register error %q: %v is an interface; register the types that implement it", name, t)
	}
	return registerError(name, registeredError{typ: t})
}

// RegisterSentinel lets one error value cross processes as itself.
func RegisterSentinel(name string, err error) error {
	if err == nil || !reflect.TypeOf(err).Comparable() {
		return fmt.Errorf("register error %q: a %T cannot be compared", name, err)
	}
	return registerError(name, registeredError{sentinel: err})
}

func registerError(name string, r registeredError) error {
	errorTypes.mu.Lock()
	defer errorTypes.mu.Unlock()
	if had, taken := errorTypes.byName[name]; taken && !had.standard {
		return fmt.Errorf("register error %q: the name is taken", name)
	}
	errorTypes.byName[name] = r
	if r.typ != nil {
		errorTypes.byType[r.typ] = name
	} else {
		errorTypes.sentinels[r.sentinel] = name
	}
	return nil
}

// registered returns the name of an error or of its type; isType says which.
func registered(err error) (name string, isType bool) {
	errorTypes.mu.RLock()
	defer errorTypes.mu.RUnlock()
	if reflect.ValueOf(err).Comparable() { // its fields too, not only its type
		if name = errorTypes.sentinels[err]; name != "" {
			return name, false
		}
	}
	name = errorTypes.byType[reflect.TypeOf(err)]
	return name, name != ""
}

// registeredAs returns what is registered under a name.
func registeredAs(name string) (registeredError, bool) {
	errorTypes.mu.RLock()
	defer errorTypes.mu.RUnlock()
	r, ok := errorTypes.byName[name]
	return r, ok
}

// sentinelsOf returns the names of the registered sentinels that an error's own method Is accepts.
func sentinelsOf(err error) (names []string) {
	e, ok := err.(interface{ Is(error) bool })
	if !ok {
		return nil
	}
	errorTypes.mu.RLock()
	sentinels := maps.Clone(errorTypes.sentinels)
	errorTypes.mu.RUnlock()
	for sentinel, name := range sentinels {
		if e.Is(sentinel) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
