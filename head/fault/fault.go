// Package fault makes the RPCs that a node serves go wrong on purpose: requests and replies are lost, requests come twice or late. It also has the
// control plane's disk hang. It is for tests of Mobula, and of programs that must live with such a network.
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

	"github.com/mobula-dev/mobula/head/role"
)

// kind is what goes wrong.
type kind string

const (
	loseRequest kind = "lose-request"
	loseReply   kind = "lose-reply"
	duplicate   kind = "duplicate"
	delay       kind = "delay"
)

// diskRule begins the rule for the disk, and diskLook is how often a write that hangs looks whether it may go on.
const diskRule, diskLook = "disk:hang-while=", 20 * time.Millisecond

// anyMethod stands for all methods in a rule.
const anyMethod = "*"

// rule is one fault of one method.
type rule struct {
	method string
	kind   kind
	delay  time.Duration
	rate   float64
	left   int // how often it may still fire; below zero is without limit
}

// Injector has the faults of a node. It may be used by any number of goroutines.
type Injector struct {
	log   *slog.Logger
	hangs []string // the disk hangs while one of these files exists

	mu    sync.Mutex // guards everything below
	rules []rule
	luck  *rand.Rand
}

// New reads rules of the form METHOD:KIND[,rate=R][,times=N], of which METHOD is the name of an RPC, or "*", and disk:hang-while=FILE.
// Each fault that fires is logged.
func New(rules []string, seed uint64, log *slog.Logger) (*Injector, error) {
	in := &Injector{log: log, luck: rand.New(rand.NewPCG(seed, 0))} //nolint:gosec // luck that can be repeated
	for _, text := range rules {
		if name, ok := strings.CutPrefix(text, diskRule); ok && filepath.IsAbs(name) {
			in.hangs = append(in.hangs, name)
			continue
		}
		r, err := parse(text, role.Methods())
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
		return rule{}, fmt.Errorf("there is no method %s: want %s or one of %s", method, anyMethod, strings.Join(methods, ", "))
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
				return r, errors.New("want a number of times from 1")
			}
		default:
			return r, fmt.Errorf("want rate=R or times=N in place of %q", word)
		}
	}
	return r, nil
}

// fires returns the first rule of a kind that strikes this call.
func (in *Injector) fires(fullMethod string, k kind) (fired rule, ok bool) {
	method := path.Base(fullMethod)
	in.mu.Lock()
	for i := 0; i < len(in.rules) && !ok; i++ {
		r := &in.rules[i]
		if r.kind == k && r.left != 0 && (r.method == method || r.method == anyMethod) && in.luck.Float64() < r.rate {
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

// lose returns the error that the caller sees when a fault of that kind strikes, as when its connection breaks; else nil.
func (in *Injector) lose(method string, k kind) error {
	if _, ok := in.fires(method, k); ok {
		return status.Errorf(codes.Unavailable, "injected fault: %s of %s", k, path.Base(method))
	}
	return nil
}

// arrive delays a request, or loses it.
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

// Disk implements head.Faults.
func (in *Injector) Disk(operation string) error {
	exists := func(name string) bool {
		_, err := os.Stat(name)
		return err == nil
	}
	for first := true; slices.ContainsFunc(in.hangs, exists); first = false {
		if first {
			in.log.Info("a fault is injected", "operation", operation, "fault", "hang")
		}
		time.Sleep(diskLook)
	}
	return nil
}

// ServerOptions implements head.Faults.
func (in *Injector) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(in.unary), grpc.ChainStreamInterceptor(in.stream)}
}

func (in *Injector) unary(ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := in.arrive(ctx, call.FullMethod); err != nil {
		return nil, err
	}
	if m, ok := req.(proto.Message); ok {
		if _, twice := in.fires(call.FullMethod, duplicate); twice {
			_, _ = handler(ctx, proto.Clone(m)) // the caller gets the answer to the second
		}
	}
	reply, err := handler(ctx, req)
	if lost := in.lose(call.FullMethod, loseReply); lost != nil {
		return nil, lost
	}
	return reply, err
}

// stream takes each message for a reply: it may come twice, and one that is lost breaks the stream.
func (in *Injector) stream(srv any, ss grpc.ServerStream, call *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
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
