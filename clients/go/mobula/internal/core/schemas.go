package core

import (
	"context"
	"errors"
	"maps"
	"os"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/contract"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

const (
	// schemaMax is the size limit of a schema together with a contract. Both must fit in one frame.
	schemaMax = 1000 << 10 // limits.md: schema
	// connectTimeout is how long a driver waits for modules to be compared with its stubs. A module that takes longer
	// is compared when it is called.
	connectTimeout = 10 * time.Second
)

// Module is a cross-language module, as its generated stubs describe it.
type Module struct {
	prefix  string // the prefix of the names of its functions
	funcs   map[string]*contract.Func
	connect *Func
}

// RegisterModule registers a module with the contract of its stubs.
func RegisterModule(language mobulav1.Language, name, believed string) *Module {
	m := &Module{prefix: name + "."}
	if language == mobulav1.Language_LANGUAGE_TYPESCRIPT {
		m.prefix = name + "#"
	}
	// If the contract does not parse, no node could read it either.
	if set, err := contract.Parse(believed); err == nil {
		m.funcs = set.Funcs
	}
	m.connect = CrossLanguage(&Func{
		Kind:     mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION,
		Name:     m.prefix + contract.Connect,
		Language: language,
		Returns:  1,
		Believed: believed,
	}, nil)
	m.connect.options.NumCpus, m.connect.options.MaxRetries = new(int64), new(int32)
	registry.mu.Lock()
	defer registry.mu.Unlock()
	registry.modules = append(registry.modules, m)
	return m
}

// Concerning returns the contract of the function with the given full name, or "" if there is none.
func (m *Module) Concerning(name string) string {
	if m == nil {
		return ""
	}
	name = strings.TrimPrefix(name, m.prefix)
	if f := m.funcs[name]; f != nil {
		return name + f.String()
	}
	return ""
}

// RegisterSchema registers the schema of a package of this program.
func RegisterSchema(path, schema string) {
	registry.mu.Lock()
	defer registry.mu.Unlock()
	if registry.schemas == nil {
		registry.schemas = make(map[string]string)
	}
	registry.schemas[path] = schema
}

// Connect stores a driver's schemas with its job, and compares its cross-language stubs with their modules. It fails
// only for stale stubs. A module that cannot be loaded now is no error, because it may never be called, or only on
// another node.
func (rt *Runtime) Connect(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(WithRuntime(ctx, rt), connectTimeout)
	defer cancel()
	registry.mu.RLock()
	modules := registry.modules
	registry.mu.RUnlock()
	if os.Getenv("MOBULA_LAZY_STUBS") == "1" {
		modules = nil
	}
	var outcomes []*session.Object
	for _, m := range modules {
		if results, err := Begin(bounded, m.connect, 0, nil).Submit(); err == nil {
			outcomes = append(outcomes, &results[0])
		}
	}
	rt.PutSchemas(bounded)
	for _, o := range outcomes {
		_, err := Get[any](bounded, rt, o)
		if e, ok := errors.AsType[*Error](err); ok && e.Value.GetKind() == mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS {
			return err
		}
	}
	return cause.Of(ctx)
}

// PutSchemas stores the schemas of this program with the job.
func (rt *Runtime) PutSchemas(ctx context.Context) {
	registry.mu.RLock()
	schemas := maps.Clone(registry.schemas)
	registry.mu.RUnlock()
	for _, schema := range schemas {
		_ = rt.putSchema(ctx, schema, "") // schemas are only for people and tools, so the job runs without them
	}
}

// Compare answers a call of contract.Connect. It returns an error if a package of this program does not satisfy the
// caller's contract.
func (rt *Runtime) Compare(ctx context.Context, path, believed string) error {
	registry.mu.RLock()
	schema := registry.schemas[path]
	registry.mu.RUnlock()
	return rt.putSchema(ctx, schema, believed)
}

// putSchema sends a schema to the node, which stores it and compares it with a contract.
func (rt *Runtime) putSchema(ctx context.Context, schema, believed string) error {
	if schema == "" || len(schema)+len(believed) > schemaMax {
		return nil
	}
	r, err := rt.Session.Query(ctx, &mobulav1.Query{
		Kind: &mobulav1.Query_ServedModule{
			ServedModule: &mobulav1.ServedModule{Schema: schema, Contract: believed, File: os.Args[0]},
		},
	})
	if r.GetError() != nil {
		return &Error{Value: r.GetError()}
	}
	return err
}
