package activity

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// pictureLanesMax and pictureSpansMax bound an answer with a task stream.
const pictureLanesMax, pictureSpansMax = 512, 10_000

// Picture returns the task stream of one node for a window of time. If from or to is 0, the window begins or ends with
// the spans. Neighbours that fit into two pixels are folded. Picture reads only the immutable fields of the spans'
// lanes.
func Picture(node id.Node, spans []Span, from, to int64, pixels uint32) *mobulav1.GetTaskStreamResponse {
	resp := &mobulav1.GetTaskStreamResponse{FromUnixNs: from, ToUnixNs: to}
	byLane := make(map[*Lane][]Span)
	for _, s := range spans {
		if !s.overlaps(from, to) {
			continue
		}
		byLane[s.lane] = append(byLane[s.lane], s)
		if from == 0 {
			resp.FromUnixNs = earliest(resp.FromUnixNs, s.begun)
		}
		if to == 0 {
			resp.ToUnixNs = max(resp.ToUnixNs, s.ended)
		}
	}
	resp.ToUnixNs = max(resp.ToUnixNs, resp.FromUnixNs)
	lanes := slices.SortedFunc(maps.Keys(byLane), func(a, b *Lane) int {
		return cmp.Or(cmp.Compare(a.Started, b.Started), bytes.Compare(a.Worker[:], b.Worker[:]),
			cmp.Compare(a.Number, b.Number))
	})
	rows := make([][]Span, len(lanes))
	for i, l := range lanes {
		rows[i] = byLane[l]
		slices.SortFunc(rows[i], func(a, b Span) int { return cmp.Compare(a.begun, b.begun) })
		resp.Lanes = append(resp.Lanes,
			&mobulav1.TaskLane{NodeId: node[:], WorkerId: bytes.Clone(l.Worker[:]), Pid: l.PID, Lane: l.Number})
	}
	draw(resp, rows, pixels)
	return resp
}

// MergePictures combines the task streams of several nodes. It takes ownership of the shares.
func MergePictures(shares []*mobulav1.GetTaskStreamResponse, pixels uint32) *mobulav1.GetTaskStreamResponse {
	resp := new(mobulav1.GetTaskStreamResponse)
	for _, share := range shares {
		resp.Lanes = append(resp.Lanes, share.GetLanes()...)
		resp.FromUnixNs, resp.ToUnixNs = earliest(resp.FromUnixNs, share.GetFromUnixNs()),
			max(resp.ToUnixNs, share.GetToUnixNs())
		resp.TasksOmitted += share.GetTasksOmitted()
	}
	slices.SortStableFunc(resp.Lanes, func(a, b *mobulav1.TaskLane) int {
		return bytes.Compare(a.GetNodeId(), b.GetNodeId())
	})
	rows := make([][]Span, len(resp.Lanes))
	for i, l := range resp.Lanes {
		for _, s := range l.GetSpans() {
			task, _ := id.FromBytes[id.Task](s.GetTaskId()) // An invalid id becomes the zero id, which no node knows.
			rows[i] = append(rows[i], Span{
				begun:    s.GetBegunUnixNs(),
				ended:    s.GetBegunUnixNs() + s.GetLengthNs(),
				busy:     s.GetBusyNs(),
				count:    s.GetCount(),
				failed:   s.GetFailed(),
				function: s.GetFunction(),
				task:     task,
				ran:      s.GetBusyNs() / int64(max(1, s.GetCount())),
				running:  s.GetRunning(),
			})
		}
	}
	draw(resp, rows, pixels)
	return resp
}

// foldWidth returns the time that two pixels stand for.
func foldWidth(from, to int64, pixels uint32) int64 {
	return max(1, min(max(0, to-from)/int64(max(1, pixels)), math.MaxInt64/2)*2)
}

// draw folds the spans of each lane to the answer's limits, and puts them into the answer. rows has the spans of each
// of resp.Lanes, in order.
func draw(resp *mobulav1.GetTaskStreamResponse, rows [][]Span, pixels uint32) {
	rows = dropLanes(resp, rows)
	for width := foldWidth(resp.FromUnixNs, resp.ToUnixNs, pixels); ; width *= 2 {
		total, last := 0, width > math.MaxInt64/4
		for i := range rows {
			rows[i] = foldRow(rows[i], width)
			total += len(rows[i])
		}
		if total <= pictureSpansMax || last {
			break
		}
	}
	for i, l := range resp.Lanes {
		l.Spans = make([]*mobulav1.TaskSpan, len(rows[i]))
		spans := make([]mobulav1.TaskSpan, len(rows[i]))
		for k := range rows[i] {
			s := &rows[i][k]
			l.Spans[k] = &spans[k]
			spans[k] = mobulav1.TaskSpan{
				BegunUnixNs: s.begun,
				LengthNs:    s.ended - s.begun,
				BusyNs:      s.busy,
				Count:       s.count,
				Failed:      s.failed,
				Function:    s.function,
				TaskId:      s.task[:],
				Running:     s.running,
			}
		}
	}
}

// dropLanes keeps the pictureLanesMax lanes that were used last, and returns their rows.
func dropLanes(resp *mobulav1.GetTaskStreamResponse, rows [][]Span) [][]Span {
	if len(rows) <= pictureLanesMax {
		return rows
	}
	ends := make([]int64, len(rows))
	for i, row := range rows {
		for _, s := range row {
			ends[i] = max(ends[i], s.ended)
		}
	}
	sorted := slices.Clone(ends)
	slices.SortFunc(sorted, func(a, b int64) int { return cmp.Compare(b, a) })
	oldest := sorted[pictureLanesMax-1]
	kept := 0
	for i, row := range rows {
		if ends[i] >= oldest && kept < pictureLanesMax {
			rows[kept], resp.Lanes[kept] = row, resp.Lanes[i]
			kept++
			continue
		}
		for _, s := range row {
			resp.TasksOmitted += uint64(s.count)
		}
	}
	resp.Lanes = resp.Lanes[:kept]
	return rows[:kept]
}

// foldRow folds the neighbours that fit into width, in place. It does not fold a running attempt with one that has
// ended.
func foldRow(row []Span, width int64) []Span {
	kept := row[:0]
	for _, s := range row {
		if last := len(kept) - 1; last >= 0 && kept[last].running == s.running && kept[last].fits(&s, width) {
			kept[last].absorb(&s)
		} else {
			kept = append(kept, s)
		}
	}
	return kept
}
