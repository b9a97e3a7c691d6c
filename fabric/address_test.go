package fabric

import "testing"

// A worker reports an address at which the other members of a multi-node job can reach it. A worker in the control
// plane's process uses the host that the control plane advertises. If the control plane listens on loopback, the
// address is empty, because all members are then on the same host.
func TestAddressBesideControl(t *testing.T) {
	t.Parallel()
	for want, cfg := range map[string]ControlConfig{
		"":         {Listen: "127.0.0.1:7600"},
		"10.0.0.9": {Listen: "0.0.0.0:7600", Gossip: GossipConfig{Advertise: "10.0.0.9"}},
		"lab-1":    {Listen: "0.0.0.0:7600", Gossip: GossipConfig{Advertise: "lab-1:7601"}},
	} {
		if got := (&Worker{control: &Control{cfg: cfg}}).address(); got != want {
			t.Errorf("%+v: %q, want %q", cfg.Gossip, got, want)
		}
	}
}
