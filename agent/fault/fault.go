// Package fault injects faults into the RPCs that a node serves: it drops requests and replies, and duplicates or
// delays requests. It can also make the control plane's disk hang. It is for testing Mobula, and programs that must
// tolerate an unreliable network.
package fault

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/agent/authz"
)

// kind is a kind of fault.
type kind string

const (
	loseRequest kind = "lose-request"
	loseReply   kind = "lose-reply"
	duplicate   kind = "duplicate"
	delay       kind = "delay"
)

// diskRule is the prefix of the disk rule. diskPoll is how often a hanging write checks whether it may continue.
const diskRule, diskPoll = "disk:hang-while=", 20 * time.Millisecond

// anyMethod stands for all methods in a rule.
const anyMethod = "*"

// rule is one fault of one method.
type rule struct {
	method string
	kind   kind
	delay  time.Duration
	rate   float64
	left   int // how many more times the rule may fire; negative means no limit
}

// Injector injects the faults of one node. It is safe for concurrent use.
type Injector struct {
	log   *slog.Logger
	hangs []string // the disk hangs while one of these files exists

	mu     sync.Mutex // guards everything below
	rules  []rule
	random *rand.Rand
}

// New parses rules of the forms METHOD:KIND[,rate=R][,times=N] and disk:hang-while=FILE. METHOD is the name of an RPC,
// or "*". The Injector logs each fault that it injects.
func New(rules []string, seed uint64, log *slog.Logger) (*Injector, error) {
	in := &Injector{log: log, random: rand.New(rand.NewPCG(seed, 0))} //nolint:gosec // The faults must be reproducible.
	for _, text := range rules {
		if name, ok := strings.CutPrefix(text, diskRule); ok && filepath.IsAbs(name) {
			in.hangs = append(in.hangs, name)
			continue
		}
		r, err := parse(text, authz.Methods())
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		in.rules = append(in.rules, r)
	}
	return in, nil
}

func parse(text string, methods []string) (rule, error) {
	method, rest, ok := strings.Cut(text, ":")
	if !ok {
		return rule{}, errors.New("want a method and a fault, such as ApplyCommands:lose-reply,rate=0.2")
	}
	if method == "disk" {
		return rule{}, errors.New("want " + diskRule + "FILE, with an absolute path")
	}
	if method != anyMethod && !slices.Contains(methods, method) {
		return rule{}, fmt.Errorf("there is no method %s: want %s or one of %s", method, anyMethod,
			strings.Join(methods, ", "))
	}
	words := strings.Split(rest, ",")
	r := rule{method: method, kind: kind(words[0]), rate: 1, left: -1}
	var err error
	if length, delays := strings.CutPrefix(words[0], string(delay)+"="); delays {
		r.kind = delay
		if r.delay, err = time.ParseDuration(length); err != nil || r.delay <= 0 {
			return r, errors.New("want a delay above zero, such as delay=200ms")
		}
	} else if r.kind != loseRequest && r.kind != loseReply && r.kind != duplicate {
		return r, fmt.Errorf("want the fault %s, %s, %s or %s=DURATION", loseRequest, loseReply, duplicate, delay)
	}
	for _, word := range words[1:] {
		switch name, value, _ := strings.Cut(word, "="); name {
		case "rate":
			r.rate, err = strconv.ParseFloat(value, 64)
			if valid := r.rate > 0 && r.rate <= 1; err != nil || !valid {
				return r, errors.New("want a rate above 0 and up to 1")
			}
		case "times":
			if r.left, err = strconv.Atoi(value); err != nil || r.left < 1 {
				return r, errors.New("want a number of times of at least 1")
			}
		default:
			return r, fmt.Errorf("want rate=R or times=N in place of %q", word)
		}
	}
	return r, nil
}

// fires returns the first rule of a kind that fires for this call.
func (in *Injector) fires(fullMethod string, k kind) (fired rule, ok bool) {
	method := path.Base(fullMethod)
	in.mu.Lock()
	for i := 0; i < len(in.rules) && !ok; i++ {
		r := &in.rules[i]
		if r.kind == k && r.left != 0 && (r.method == method || r.method == anyMethod) && in.random.Float64() < r.rate {
			r.left--
			fired, ok = *r, true
		}
	}
	in.mu.Unlock()
	if ok {
		in.log.Info("a fault is injected", "method", method, "fault", k)
	}
	return fired, ok
}

// lose returns the error of a broken connection if a fault of kind k fires, and nil otherwise.
func (in *Injector) lose(method string, k kind) error {
	if _, ok := in.fires(method, k); ok {
		return status.Errorf(codes.Unavailable, "injected fault: %s of %s", k, path.Base(method))
	}
	return nil
}

// arrive delays or drops a request.
func (in *Injector) arrive(ctx context.Context, method string) error {
	if r, ok := in.fires(method, delay); ok {
		select {
		case <-time.After(r.delay):
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	return in.lose(method, loseRequest)
}

// Disk implements agent.Faults.
func (in *Injector) Disk(operation string) error {
	exists := func(name string) bool {
		_, err := os.Stat(name)
		return err == nil
	}
	for first := true; slices.ContainsFunc(in.hangs, exists); first = false {
		if first {
			in.log.Info("a fault is injected", "operation", operation, "fault", "hang")
		}
		time.Sleep(diskPoll)
	}
	return nil
}

// ServerOptions implements agent.Faults.
func (in *Injector) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(in.unary), grpc.ChainStreamInterceptor(in.stream)}
}

func (in *Injector) unary(
	ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	if err := in.arrive(ctx, call.FullMethod); err != nil {
		return nil, err
	}
	if m, ok := req.(proto.Message); ok {
		if _, twice := in.fires(call.FullMethod, duplicate); twice {
			_, _ = handler(ctx, proto.Clone(m)) // The caller gets the reply to the second call.
		}
	}
	reply, err := handler(ctx, req)
	if lost := in.lose(call.FullMethod, loseReply); lost != nil {
		return nil, lost
	}
	return reply, err
}

// stream treats each message as a reply: it may be duplicated, and dropping it breaks the stream.
func (in *Injector) stream(
	srv any, ss grpc.ServerStream, call *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	if err := in.arrive(ss.Context(), call.FullMethod); err != nil {
		return err
	}
	return handler(srv, &stream{ServerStream: ss, in: in, method: call.FullMethod})
}

type stream struct {
	grpc.ServerStream
	in     *Injector
	method string
}

// SendMsg implements grpc.ServerStream.
func (s *stream) SendMsg(m any) error {
	if err := s.in.lose(s.method, loseReply); err != nil {
		return err
	}
	if _, twice := s.in.fires(s.method, duplicate); twice {
		if err := s.ServerStream.SendMsg(m); err != nil {
			return err
		}
	}
	return s.ServerStream.SendMsg(m)
}
