package link

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/host/locate"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	redialInterval = time.Second / 2
	searchInterval = 2 * time.Second
	idleInterval   = time.Minute     // between searches while two planes seem to answer
	lookupInterval = 3 * time.Second // after a name that does not resolve
)

// PairName returns the name under which both planes of a pair can be found; see package locate.
func PairName(key ed25519.PublicKey) string { return "pair/" + hex.EncodeToString(key) }

// witnessLinks keeps a witness connected to the planes of one order.
type witnessLinks struct {
	witness *Witness
	order   *core.WitnessOrder
	calling sync.Map // the addresses that are being called
	linked  sync.Map // those of them that have answered, each with the address that it resolved to
}

// run calls the order's addresses until ctx is done. While one does not answer, it also searches the local networks.
func (l *witnessLinks) run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	for _, address := range l.order.Planes {
		all.Go(func() {
			for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil; {
				err := l.call(ctx, address)
				_, unresolved := errors.AsType[*net.DNSError](err)
				if pause = redialInterval; unresolved {
					pause = lookupInterval
				}
				l.witness.log.Debug("the witness has no link to a control plane", "address", address, "error", err)
			}
		})
	}
	var searched time.Time
	for l.witness.Discover && slices.ContainsFunc(l.order.Planes, locate.IsRemote) && retry.Sleep(ctx, searchInterval) == nil {
		if !slices.ContainsFunc(l.order.Planes, l.missing) || l.peers() >= 2 && time.Since(searched) < idleInterval {
			continue
		}
		searched = time.Now()
		for _, address := range locate.Find(ctx, PairName(l.order.PlaneKey)) {
			all.Go(func() { _ = l.call(ctx, address) }) // the next search tries again
		}
	}
}

// peers counts the distinct addresses at the other end of the links.
func (l *witnessLinks) peers() int {
	distinct := make(map[any]bool)
	for _, peer := range l.linked.Range {
		distinct[peer] = true
	}
	return len(distinct)
}

func (l *witnessLinks) missing(address string) bool {
	_, linked := l.linked.Load(address)
	return !linked
}

// call serves a link to address until it fails. It returns nil at once if there is one already.
func (l *witnessLinks) call(ctx context.Context, address string) error {
	if _, busy := l.calling.LoadOrStore(address, true); busy {
		return nil
	}
	defer l.calling.Delete(address)
	c, err := Dial(ctx, address, ed25519.NewKeyFromSeed(l.order.Key), l.order.PlaneKey)
	if err != nil {
		return err
	}
	defer c.Close()
	l.linked.Store(address, c.RemoteAddr().String())
	defer l.linked.Delete(address)
	return l.witness.answer(c, l.order)
}
