package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// Evolution Strategies estimates the gradient of a loss from random perturbations of the parameters. The driver sends
// the parameters to the aggregators, and each aggregator sends them to its evaluators. Each evaluator sleeps for one
// rollout, and returns its estimate. The sums go back up the tree.

const (
	dimensions  = 64
	generations = 4
	// noise is the size of a perturbation.
	noise = 0.1
)

// vector holds parameters or a gradient.
type vector [dimensions]float64

// loss is the squared distance from the vector of ones.
func (v *vector) loss() (sum float64) {
	for _, x := range v {
		sum += (x - 1) * (x - 1)
	}
	return sum
}

// add adds a multiple of another vector.
func (v *vector) add(factor float64, other *vector) {
	for i := range v {
		v[i] += factor * other[i]
	}
}

// estimate returns the estimate of the gradient at v from the perturbation with a seed, and from its opposite.
func (v *vector) estimate(seed uint64) (gradient vector) {
	var direction vector
	r := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // The seed must determine the perturbation.
	for i := range direction {
		direction[i] = r.NormFloat64()
	}
	up, down := *v, *v
	up.add(noise, &direction)
	down.add(-noise, &direction)
	gradient.add((up.loss()-down.loss())/(2*noise), &direction)
	return gradient
}

// request is the argument of both methods. An aggregator gives its evaluators the seeds from Seed upwards.
type request struct {
	Seed       uint64
	Rollout    time.Duration
	Parameters vector
}

// pack encodes a request or a vector.
func pack[T request | vector](v *T) []byte {
	b, err := binary.Append(nil, binary.LittleEndian, v)
	if err != nil {
		panic("invariant: encode a value of a fixed size: " + err.Error())
	}
	return b
}

// sumOf adds encoded vectors.
func sumOf(values [][]byte) (sum vector, err error) {
	for _, b := range values {
		var v vector
		if _, err := binary.Decode(b, binary.LittleEndian, v[:]); err != nil {
			return sum, fmt.Errorf("read a gradient: %w", err)
		}
		sum.add(1, &v)
	}
	return sum, nil
}

// evaluate is the method of an evaluator.
func evaluate(args []byte) ([]byte, error) {
	var r request
	if _, err := binary.Decode(args, binary.LittleEndian, &r); err != nil {
		return nil, err
	}
	time.Sleep(r.Rollout)
	gradient := r.Parameters.estimate(r.Seed)
	return pack(&gradient), nil
}

// aggregator is an actor that has created evaluators. The scheduler has placed them.
type aggregator struct {
	session    *session
	method     uint32
	evaluators [][]byte
}

func newAggregator(s *session, evaluators int) (a *aggregator, err error) {
	class := s.register(mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, evaluatorClass,
		&mobulav1.Options{NumCpus: new(int64(resource.Unit))})
	a = &aggregator{session: s, method: s.register(mobulav1.TemplateKind_TEMPLATE_KIND_METHOD, evaluateMethod, nil)}
	a.evaluators, err = s.callAll(context.Background(), evaluators, func(int) call { return call{template: class} })
	return a, err
}

// gradient returns the sum of the evaluators' estimates.
func (a *aggregator) gradient(args []byte) ([]byte, error) {
	var r request
	if _, err := binary.Decode(args, binary.LittleEndian, &r); err != nil {
		return nil, err
	}
	sum, err := gather(context.Background(), a.session, a.method, a.evaluators, r, 1)
	return pack(&sum), err
}

// gather sends a request to each actor, with seeds that are stride apart, and adds the answers.
func gather(ctx context.Context, s *session, method uint32, actors [][]byte, r request, stride int) (vector, error) {
	values, err := s.callAll(ctx, len(actors), func(i int) call {
		own := r
		own.Seed += uint64(i * stride)
		return call{template: method, actor: actors[i], args: pack(&own)}
	})
	if err != nil {
		return vector{}, err
	}
	return sumOf(values)
}

// tree is the shape of a run.
type tree struct {
	aggregators, fanOut int
	rollout             time.Duration
}

// create creates the aggregators on nodes that are evenly spaced, and returns their ids when all evaluators exist.
func (t tree) create(ctx context.Context, c *cluster) ([][]byte, error) {
	return c.driver.callAll(ctx, t.aggregators, func(i int) call {
		node := nodeID(1 + i*c.nodes/t.aggregators)
		affinity := &mobulav1.SchedulingStrategy_NodeAffinity_{
			NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: node[:]},
		}
		options := &mobulav1.Options{
			NumCpus: new(int64), SchedulingStrategy: &mobulav1.SchedulingStrategy{Kind: affinity},
		}
		return call{
			template: c.driver.register(mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, aggregatorClass, options),
			args:     binary.LittleEndian.AppendUint64(nil, uint64(t.fanOut)),
		}
	})
}

// evolve creates the tree, and records a row for each generation.
func (t tree) evolve(ctx context.Context, c *cluster, out recorder) error {
	var aggregators [][]byte
	u, err := c.measure(func() (err error) { aggregators, err = t.create(ctx, c); return err })
	if err != nil {
		return fmt.Errorf("create the tree: %w", err)
	}
	workers, r := t.aggregators*t.fanOut, request{Rollout: t.rollout}
	method := c.driver.register(mobulav1.TemplateKind_TEMPLATE_KIND_METHOD, aggregatorMethod, nil)
	for generation, step := 0, "creation"; ; generation++ {
		if err := out.row("evolution", step, []figure{
			{"Loss", "", r.Parameters.loss()},
			{"Time", "s", u.elapsed.Seconds()},
			{"CPU time of all nodes", "s", (u.owner.CPU + u.executors.CPU).Seconds()},
			{"CPU time of the control plane", "s", u.control.CPU.Seconds()},
			{"Lock of the driver's node", "ms", u.owner.Held.Seconds() * 1e3},
			{"Lock of the busiest other node", "ms", u.executors.HeldMax.Seconds() * 1e3},
		}); err != nil {
			return err
		}
		if generation == generations {
			return nil
		}
		var sum vector
		u, err = c.measure(func() (err error) {
			sum, err = gather(ctx, c.driver, method, aggregators, r, t.fanOut)
			return err
		})
		if err != nil {
			return err
		}
		if err := checkSum(sum, r, workers); err != nil {
			return err
		}
		// With fewer workers the estimate is worse, and the step is smaller.
		r.Parameters.add(-0.4/float64(workers+dimensions), &sum)
		r.Seed += uint64(workers)
		step = fmt.Sprintf("generation %d", generation+1)
	}
}

// checkSum compares the sum of a tree with that of a sequential run. They may differ by rounding.
func checkSum(sum vector, r request, workers int) error {
	for i := range workers {
		estimate := r.Parameters.estimate(r.Seed + uint64(i))
		sum.add(-1, &estimate)
	}
	for _, difference := range sum {
		if math.Abs(difference) > 1e-6 {
			return fmt.Errorf("the gradient differs from that of a sequential run by %v", difference)
		}
	}
	return nil
}
