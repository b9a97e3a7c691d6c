package telemetry

import "github.com/prometheus/client_golang/prometheus"

// HealingStats holds statistics on self-healing: the alarms from comparing workers with their peers, and the remedies
// applied. Each map contains every possible key, even if its count is zero.
type HealingStats struct {
	On           bool           // remedies are applied, not only suggested
	Alarms       map[string]int // open alarms, by type (failing, slow, stuck and so on)
	Restrictions map[string]int // current worker restrictions, by kind (quarantined or slow)
	Remedies     map[string]int // applied since the start, by command
}

// healingCollector turns [HealingStats] into metrics at each scrape.
type healingCollector struct {
	source                             func() HealingStats
	on, alarms, restrictions, remedies *prometheus.Desc
}

func newHealingCollector(source func() HealingStats) *healingCollector {
	return &healingCollector{
		source:       source,
		on:           describe("entropy_healing_enabled", "1 while remedies are applied, 0 while they are only suggested or off."),
		alarms:       describe("entropy_healing_alarms", "Open alarms about failing workers, slow workers and stuck jobs.", "channel"),
		restrictions: describe("entropy_healing_restrictions", "Workers that are quarantined or marked slow, counted once for each tenant.", "kind"),
		remedies:     describe("entropy_healing_remedies_total", "Remedies applied since the start.", "command"),
	}
}

// Describe implements prometheus.Collector.
func (c *healingCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.on, c.alarms, c.restrictions, c.remedies} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *healingCollector) Collect(ch chan<- prometheus.Metric) {
	st := c.source()
	each := func(d *prometheus.Desc, t prometheus.ValueType, values map[string]int) {
		for label, n := range values {
			ch <- prometheus.MustNewConstMetric(d, t, float64(n), label)
		}
	}
	ch <- prometheus.MustNewConstMetric(c.on, prometheus.GaugeValue, map[bool]float64{true: 1}[st.On])
	each(c.alarms, prometheus.GaugeValue, st.Alarms)
	each(c.restrictions, prometheus.GaugeValue, st.Restrictions)
	each(c.remedies, prometheus.CounterValue, st.Remedies)
}
