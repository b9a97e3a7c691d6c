package telemetry

import "github.com/prometheus/client_golang/prometheus"

// Gatherer returns the source of the metrics that the handler serves.
func (r *Registry) Gatherer() prometheus.Gatherer { return r.reg }
