package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
)

// rejoinAtOnce limits the missing nodes that one round tries, because each powered-off node costs a full timeout.
const rejoinAtOnce = 8

// maxClusterRejoins is the approximate limit on join attempts per round across the whole cluster. A join exchanges the
// full membership state, so one success heals a partition. Many joins from each of 200 members can saturate a machine.
const maxClusterRejoins = 64

// isolatedRetryInterval is the interval between join attempts while no peer is alive.
const isolatedRetryInterval = time.Second

// rejoin periodically tries to join missing nodes. memberlist does not heal a partition by itself: two halves that have
// declared each other dead stay apart (hashicorp/memberlist#222).
func (m *Membership) rejoin(ctx context.Context) {
	for {
		m.joinMissing(ctx)
		wait := m.cfg.Rejoin
		if m.Alone() {
			wait = min(wait, isolatedRetryInterval)
		}
		timer := time.NewTimer(wait + rand.N(wait/5+1)) // jitter
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-m.nudge:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// joinMissing concurrently tries to join some of the missing nodes.
func (m *Membership) joinMissing(ctx context.Context) {
	var tries sync.WaitGroup
	for _, a := range m.missing(ctx) {
		tries.Go(func() {
			if err := m.joinOne([]string{a}); err != nil {
				m.cfg.Logger.Debug("gossip: no join", "address", a, "error", err)
			}
		})
	}
	tries.Wait()
}

// missing returns the addresses to try: seeds that match no live member, and a sample of the failed members.
func (m *Membership) missing(ctx context.Context) []string {
	var seeds, failed, have []string
	m.mu.Lock()
	for _, x := range m.roster.list() {
		switch {
		case x.State == auth.MemberAlive && !m.unheard[x.Instance]:
			have = append(have, x.Address)
		case x.State != auth.MemberLeft:
			failed = append(failed, x.Address)
		}
	}
	have = append(have, m.address)
	m.mu.Unlock()
	for _, node := range m.cfg.Seeds() {
		var all []string
		for _, address := range node {
			resolved, err := resolve(ctx, address)
			if err != nil {
				m.cfg.Logger.Debug("gossip: seed", "error", err)
			}
			all = append(all, resolved...)
		}
		if !slices.ContainsFunc(all, func(a string) bool { return slices.Contains(have, a) }) {
			seeds = append(seeds, all...)
		}
	}
	return choose(seeds, failed, have, rand.Float64())
}

// choose picks the addresses to try: the seeds and a random sample of the failed members. It skips the addresses in
// "have", which belong to live members. The sample size is maxClusterRejoins divided among the live members. The "luck"
// argument is a random number in [0, 1) that decides whether a fractional size is rounded up.
func choose(seeds, failed, have []string, luck float64) []string {
	absent := func(from []string) []string {
		from = slices.DeleteFunc(slices.Clone(from), func(a string) bool { return slices.Contains(have, a) })
		rand.Shuffle(len(from), func(i, j int) { from[i], from[j] = from[j], from[i] })
		return from
	}
	share := min(rejoinAtOnce, float64(maxClusterRejoins)/float64(len(have)))
	whole := int(share)
	if luck < share-float64(whole) {
		whole++
	}
	failed = absent(failed)
	chosen := append(absent(seeds), failed[:min(len(failed), whole)]...)
	chosen = chosen[:min(len(chosen), rejoinAtOnce)]
	slices.Sort(chosen)
	return slices.Compact(chosen)
}

// resolve resolves a HOST:PORT address, without caching.
func resolve(ctx context.Context, address string) ([]string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("%q is not HOST:PORT: %w", address, err)
	}
	if net.ParseIP(host) != nil {
		return []string{address}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("look up %s: %w", host, err)
	}
	for i, ip := range ips {
		ips[i] = net.JoinHostPort(ip, port)
	}
	return ips, nil
}
