package serve

import (
	"context"

	"github.com/mobula-dev/mobula/internal/telemetry"
	"github.com/mobula-dev/mobula/services/serve/link"
)

// linkBodyMax is the longest body on a link. A longer one would hold up the replica's other requests.
const linkBodyMax = 4 << 20 // limits.md: serveLinkBody

// linkCall is an httpCall on the replica's link.
type linkCall struct {
	ctx     context.Context // of the client's request
	request *link.Request
}

// startOnLink sends the request, or returns nil if it must be a call of the actor. The caller must call finish.
func (x *exchange) startOnLink() httpCall {
	l, ctx := x.to.link.Load(), x.r.Context()
	if l == nil || len(x.body) > linkBodyMax {
		return nil
	}
	var trace string
	traceparent, tracestate := telemetry.Inject(ctx)
	if baggage := telemetry.InjectBaggage(ctx); traceparent != "" || baggage != "" {
		trace = traceparent + "\n" + tracestate + "\n" + baggage
	}
	request := l.Start(trace, x.head, x.body, x.parts)
	if request == nil {
		return nil
	}
	return &linkCall{ctx: ctx, request: request}
}

func (c *linkCall) consumed(p link.Part) { c.request.Consumed(p) }

func (c *linkCall) context() context.Context { return context.WithoutCancel(c.ctx) }

func (c *linkCall) cancel() { c.request.Cancel() }

func (c *linkCall) finish() { c.request.Discard() }
