package kernel

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/contract"
)

// schemaBytes limits the size of the schemas that a node records for one job. Further schemas are checked, but not
// recorded.
const schemaBytes = 1 << 20 // limits.md: schemasPerJob

// keptSchemas are the schemas of a job that this node has recorded.
type keptSchemas struct {
	names []string
	bytes int
}

// PutSchema records the schema of a module that one of the job's processes serves. It returns an error if the schema
// does not match the caller's contract. The caller must not hold the lock.
func (jt *JobTable) PutSchema(j *Job, q *mobulav1.ServedModule) *mobulav1.ErrorValue {
	s := new(schemav1.Schema)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal([]byte(q.GetSchema()), s); err != nil {
		return &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   "the schema of " + q.GetFile() + " cannot be read: " + err.Error(),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint:      "generate it again",
		}
	}
	s.Fingerprint = shortDigest([]byte(contract.Of(s)))
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(s)
	if err != nil {
		panic("invariant: encode a schema: " + err.Error())
	}
	record := &mobulav1.FunctionRecord{JobId: j.ID[:], Name: shortDigest(encoded), Schema: encoded}
	jt.Loop.Locked(func() { jt.recordSchema(j, s.GetModule(), record) })
	served, err := contract.Served(s)
	if err != nil {
		return nil // The schema has names that no contract can have. The call itself reports any mismatch.
	}
	return contract.Stale(q.GetContract(), q.GetFile(), func(name string) *contract.Func { return served.Funcs[name] })
}

// recordSchema records a schema once, unless the job has reached schemaBytes.
func (jt *JobTable) recordSchema(j *Job, module string, r *mobulav1.FunctionRecord) {
	switch kept := &j.Code.schemas; {
	case slices.Contains(kept.names, r.GetName()):
	case kept.bytes+r.SizeVT() > schemaBytes:
		jt.Log.Warn("a schema is not recorded, because the job has too many", "job", j, "module", module,
			"most_bytes", schemaBytes)
	default:
		j.noteSchema(r)
		jt.recorder.Note(&mobulav1.Command{
			Kind: &mobulav1.Command_PutFunctions{
				PutFunctions: &mobulav1.PutFunctions{Functions: []*mobulav1.FunctionRecord{r}},
			},
		})
	}
}

// shortDigest returns 16 hexadecimal digits of the SHA-256 hash of b.
func shortDigest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}
