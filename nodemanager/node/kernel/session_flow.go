package kernel

import "github.com/mobula-dev/mobula/internal/wire"

const (
	// CreditWindow is how many bytes of Submit and Put frames a client may send before the node has granted more.
	CreditWindow = 8 << 20
	// CreditCount is the same limit for the number of those frames.
	CreditCount = 128 << 10
	// creditCountMin is the smallest window of frames. Puts spend frames too, and should not each need a round trip.
	creditCountMin = 128
)

// Flow counts credit in both directions, in totals since the session began.
type Flow struct {
	ReceivedBytes, ReceivedCount uint64 // the Submit and Put frames that the client has sent
	GrantedBytes, GrantedCount   uint64 // what the client may send
	ackedSequence                uint64 // the last Submit that was acknowledged
	PushedBytes, MayPushBytes    uint64 // the results that were pushed to the client, and its credit for them
	Starved                      bool   // the session waits for room in the job's budget
}

// Grant lets the client send a full window of bytes, and the given number of frames, beyond what it has sent.
func (f *Flow) Grant(frames uint64) {
	f.GrantedBytes, f.GrantedCount = f.ReceivedBytes+CreditWindow, f.ReceivedCount+frames
}

// FrameWindow returns how many frames the session may send ahead. A peer assumes CreditCount without being told.
func (s *Session) FrameWindow() uint64 {
	if s.Link != nil {
		return CreditCount
	}
	return uint64(s.Job.Budget.frameWindow())
}

// Spend charges a Submit or Put frame to the session's credit. A client that exceeds its credit violates the protocol.
func (s *Session) Spend(size int) error {
	f := &s.Flow
	f.ReceivedBytes += uint64(size)
	f.ReceivedCount++
	if f.ReceivedBytes > f.GrantedBytes || f.ReceivedCount > f.GrantedCount {
		return &wire.ProtocolError{Reason: "credit overdrawn"}
	}
	return nil
}

// raisePushCredit applies the client's credit for pushed results. Credit is a total, so it never decreases.
func (s *Session) raisePushCredit(total uint64) {
	s.Flow.MayPushBytes = max(s.Flow.MayPushBytes, total)
}
