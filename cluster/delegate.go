package cluster

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate receives memberlist's callbacks. They run under memberlist's lock, so it only copies data and never calls
// back into memberlist (hashicorp/memberlist#237).
type delegate struct {
	instance string // the local memberlist instance that makes the callbacks
	meta     *atomic.Pointer[[]byte]
	box      *mailbox
}

var (
	_ memberlist.Delegate      = (*delegate)(nil)
	_ memberlist.EventDelegate = (*delegate)(nil)
	_ memberlist.AliveDelegate = (*delegate)(nil)
	_ memberlist.PingDelegate  = (*delegate)(nil)
)

// NodeMeta implements memberlist.Delegate.
func (d *delegate) NodeMeta(int) []byte { return *d.meta.Load() }

// NotifyMsg implements memberlist.Delegate; nodes send each other no messages.
func (d *delegate) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (d *delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (d *delegate) MergeRemoteState([]byte, bool) {}

// NotifyAlive implements memberlist.AliveDelegate. It rejects a node whose metadata is invalid.
func (d *delegate) NotifyAlive(n *memberlist.Node) error {
	_, err := decode(n.Meta)
	return err
}

// NotifyJoin implements memberlist.EventDelegate.
func (d *delegate) NotifyJoin(n *memberlist.Node) { d.put(n, false) }

// NotifyLeave implements memberlist.EventDelegate.
func (d *delegate) NotifyLeave(n *memberlist.Node) { d.put(n, true) }

// NotifyUpdate implements memberlist.EventDelegate.
func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.put(n, false) }

func (d *delegate) put(n *memberlist.Node, gone bool) {
	said, err := decode(n.Meta)
	if err != nil && !gone {
		return // NotifyAlive has already rejected this node
	}
	d.box.put(sighting{observer: d.instance, instance: n.Name, meta: said, address: n.Address(), gone: gone})
}

// AckPayload implements memberlist.PingDelegate.
func (d *delegate) AckPayload() []byte { return nil }

// NotifyPingComplete implements memberlist.PingDelegate.
func (d *delegate) NotifyPingComplete(n *memberlist.Node, rtt time.Duration, _ []byte) {
	d.box.put(sighting{observer: d.instance, instance: n.Name, rtt: max(rtt, 1)})
}
