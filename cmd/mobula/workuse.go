package main

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/bytesize"
)

// useColumns returns the columns for what a task or an actor has used. In JSON, they are null if it was not measured.
func useColumns[T interface{ GetUse() *mobulav1.WorkUse }]() []column[T] {
	measured := func(none any, value func(*mobulav1.WorkUse) any) func(T) any {
		return func(row T) any {
			if row.GetUse() == nil {
				return none
			}
			return value(row.GetUse())
		}
	}
	peak := func(u *mobulav1.WorkUse) any { return bytesCount(u.GetPeakMemoryBytes()) }
	cpu := func(u *mobulav1.WorkUse) any { return cpuTime(runTimeOf(u.GetCpuNs())) }
	return []column[T]{
		{"PEAK MEMORY", "", measured("", peak)},
		{"CPU TIME", "", measured("", cpu)},
		{"", "peak_memory_bytes", measured(nil, peak)},
		{"", "cpu_seconds", measured(nil, cpu)},
		{"", "shared_process", func(row T) any { return row.GetUse().GetShared() }},
	}
}

// cpuTime is a measured CPU time in seconds.
type cpuTime float64

// String formats the time for a table, with the precision with which the system counts it.
func (c cpuTime) String() string { return fmt.Sprintf("%.2fs", float64(c)) }

// workList lists tasks and actors.
type workList []object

func workOf(work []*mobulav1.RunningWork) workList {
	list := make(workList, 0, len(work))
	for _, w := range work {
		list = append(list, object{
			{"name", w.GetName()},
			{"task_id", hex.EncodeToString(w.GetTaskId())},
			{"actor_id", hex.EncodeToString(w.GetActorId())},
		})
	}
	return list
}

// String writes the names for a table, each once.
func (l workList) String() string {
	var names []string
	for _, w := range l {
		if name := clean(fmt.Sprint(w[0].value)); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return cmp.Or(strings.Join(names, ", "), "-")
}

// overuseObject returns an overuse for JSON, or nil if there is none.
func overuseObject(o *mobulav1.Overuse) any {
	if o == nil {
		return nil
	}
	return object{{"used", o.GetUsed()}, {"requested", o.GetRequested()}}
}

// printOveruse names the functions and classes that have used far more than they request.
func printOveruse(out *textWriter, functions []*mobulav1.FunctionProgress) {
	title := "\nFar more than requested:\n"
	report := func(f *mobulav1.FunctionProgress, o *mobulav1.Overuse, what string, format func(float64) string) {
		if o == nil {
			return
		}
		requested := "none"
		if o.GetRequested() > 0 {
			requested = format(o.GetRequested())
		}
		out.printf("%s%s used %s %s, and requests %s.\n", title, clean(f.GetFunction()), format(o.GetUsed()), what,
			requested)
		title = ""
	}
	for _, f := range functions {
		report(f, f.GetMemoryOveruse(), "of memory", func(n float64) string { return bytesize.Format(uint64(n)) })
		report(f, f.GetCpuOveruse(), "CPUs", func(n float64) string { return fmt.Sprint(rounded(n)) })
	}
}

func hasUtilization(g *mobulav1.GPUUsage) bool { return g.GetUuid() != "" && g.GetUtilization() >= 0 }

func gpuColumns() []column[*mobulav1.GPUUsage] {
	type row = *mobulav1.GPUUsage
	measured := func(known func(row) bool, none any, value func(row) any) func(row) any {
		return func(g row) any {
			if !known(g) {
				return none
			}
			return value(g)
		}
	}
	hasMemory := func(g row) bool { return g.GetMemoryCapacityBytes() > 0 }
	percent := func(g row) any { return fmt.Sprintf("%.0f%%", 100*g.GetUtilization()) }
	used := func(g row) any { return bytesCount(g.GetMemoryBytes()) }
	capacity := func(g row) any { return bytesCount(g.GetMemoryCapacityBytes()) }
	return []column[row]{
		{"GPU", "index", func(g row) any { return g.GetIndex() }},
		{"", "uuid", func(g row) any { return g.GetUuid() }},
		{"BUSY", "", measured(hasUtilization, "", percent)},
		{"MEMORY", "", measured(hasMemory, "", used)},
		{"OF", "", measured(hasMemory, "", capacity)},
		{"", "utilization", measured(hasUtilization, nil, func(g row) any { return g.GetUtilization() })},
		{"", "memory_bytes", measured(hasMemory, nil, used)},
		{"", "memory_capacity_bytes", measured(hasMemory, nil, capacity)},
		{"ASSIGNED TO", "holders", func(g row) any { return workOf(g.GetHolders()) }},
	}
}
