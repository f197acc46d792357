package metrics

import (
	"time"

	"github.com/mobula-dev/mobula/internal/exposition"
	"github.com/mobula-dev/mobula/internal/machine"
)

// machineMeter reports the figures of the machine, or of the container that limits the node.
type machineMeter struct {
	machine *machine.Machine
	// at, busy and traffic are the previous reading, from which rates are computed.
	at      time.Time
	busy    time.Duration
	traffic machine.Traffic
}

// newMachineMeter takes a first reading, so that the first scrape has rates too.
func newMachineMeter(m *machine.Machine, now time.Time) machineMeter {
	cpu, _ := m.CPUTime()
	return machineMeter{machine: m, at: now, busy: cpu.Busy, traffic: m.Traffic()}
}

// addTo adds the current figures to a page. It leaves out what the system does not report.
func (m *machineMeter) addTo(page *exposition.Page, now time.Time) {
	seconds := max(now.Sub(m.at), time.Nanosecond).Seconds()
	m.at = now
	page.Gauge("ray_node_cpu_count", "CPUs that the node may use.", m.machine.CPUs())
	if cpu, ok := m.machine.CPUTime(); ok {
		used := (cpu.Busy - m.busy).Seconds() / (seconds * cpu.CPUs)
		page.Gauge("ray_node_cpu_utilization", "CPU utilization since the previous scrape, in per cent.",
			100*min(max(used, 0), 1))
		m.busy = cpu.Busy
	}

	// Ray's dashboards list sessions and instances by ray_node_network_receive_speed, so that series is always present.
	traffic := m.machine.Traffic()
	speed := func(now, before uint64) float64 { return float64(now-min(now, before)) / seconds }
	page.Gauge("ray_node_network_received", "Bytes received over the network.", float64(traffic.Received))
	page.Gauge("ray_node_network_sent", "Bytes sent over the network.", float64(traffic.Sent))
	page.Gauge("ray_node_network_receive_speed", "Bytes received per second since the previous scrape.",
		speed(traffic.Received, m.traffic.Received))
	page.Gauge("ray_node_network_send_speed", "Bytes sent per second since the previous scrape.",
		speed(traffic.Sent, m.traffic.Sent))
	m.traffic = traffic

	host, errHost := m.machine.HostMemory()
	own, err := m.machine.Memory()
	if errHost != nil || err != nil {
		return
	}
	available := min(own.Total-min(own.Total, own.Used), host.Total-host.Used)
	page.Gauge("ray_node_mem_total", "Memory that the node may use, in bytes.", float64(own.Total))
	page.Gauge("ray_node_mem_used", "How much of that memory is in use, in bytes.", float64(own.Used))
	page.Gauge("ray_node_mem_available", "Memory that is available to programs, in bytes.", float64(available))
	page.Gauge("ray_node_mem_total_host", "Memory of the whole machine, in bytes.", float64(host.Total))
	page.Gauge("ray_node_mem_used_host", "Memory in use on the whole machine, in bytes.", float64(host.Used))
}
