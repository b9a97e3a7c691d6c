package core

import "slices"

// Gossip holds the settings that workers need to join the control plane's gossip.
type Gossip struct {
	Address string `json:"address"` // HOST:PORT, UDP and TCP, as the control plane sees itself
	// Others lists the control plane's additional addresses, if its host is on several networks.
	Others  []string `json:"others,omitempty"`
	Profile string   `json:"profile"` // "lan", "fast" or "wan"
}

// Equal reports whether g and o have the same settings.
func (g *Gossip) Equal(o *Gossip) bool {
	return g.Address == o.Address && g.Profile == o.Profile && slices.Equal(g.Others, o.Others)
}
