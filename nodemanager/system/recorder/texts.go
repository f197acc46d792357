package recorder

import (
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// The control plane accepts names of nameMax bytes and messages of messageMax bytes.
const nameMax, messageMax = 256, 4 << 10

// shortenTexts makes the texts of a command that only people read acceptable to the control plane. They come from
// programs and their errors, so they may have any length and any bytes.
func shortenTexts(c *mobulav1.Command) {
	switch k := c.GetKind().(type) {
	case *mobulav1.Command_StartJob:
		k.StartJob.Program = shorten(k.StartJob.GetProgram(), nameMax)
	case *mobulav1.Command_DrainNode:
		k.DrainNode.Reason = shorten(k.DrainNode.GetReason(), messageMax)
	case *mobulav1.Command_FinishJob:
		shortenCause(k.FinishJob.GetCause())
	case *mobulav1.Command_MarkActorDead:
		shortenCause(k.MarkActorDead.GetCause())
	case *mobulav1.Command_UpdateGroup:
		k.UpdateGroup.Reason = shorten(k.UpdateGroup.GetReason(), messageMax)
	case *mobulav1.Command_AnswerGroup:
		k.AnswerGroup.Refusal = shorten(k.AnswerGroup.GetRefusal(), messageMax)
	}
}

func shortenCause(c *mobulav1.Cause) {
	if c != nil {
		c.Message = shorten(c.GetMessage(), messageMax)
	}
}

// shorten returns valid UTF-8 of at most limit bytes.
func shorten(text string, limit int) string {
	const ellipsis = "…"
	if len(text) > limit {
		text = text[:limit-len(ellipsis)] + ellipsis
	}
	return strings.ToValidUTF8(text, "")
}
