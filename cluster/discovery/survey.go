package discovery

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// OpenKey is a well-known key, so it authenticates nothing. A worker without a cluster or token uses it to find control
// planes that accept workers without a token (--trust-lan). Access then depends on a user confirming a pairing code.
var OpenKey = sha256.Sum256([]byte("entropy/discovery/open"))

var openID = IDOf(OpenKey[:])

// maxFound limits the results of a survey, because anyone can forge replies.
const maxFound = 16

// Survey finds the control planes that accept workers without a token (--trust-lan). It queries until one replies, and
// then continues for the given duration to collect other replies. It returns one result per certificate authority.
func Survey(ctx context.Context, cfg AskConfig, longer time.Duration) ([]Found, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.links == nil {
		cfg.links = links
	}
	cfg.Secret = OpenKey[:]
	a, err := openAsker(cfg)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeUnavailable, "look for a control plane: %v", err).WithHint("specify its address with --join")
	}
	defer a.close()
	var found []Found
	known := map[[32]byte]bool{}
	var over <-chan time.Time // set at the first reply
	for backoff := (retry.Backoff{First: firstPause, Max: maxPause}); ; {
		a.ask()
		again := time.NewTimer(backoff.Next())
	hearing:
		for {
			select {
			case h := <-a.heard:
				if h.kind != Answer || known[h.Pin] || len(found) == maxFound {
					continue
				}
				known[h.Pin] = true
				if found = append(found, h.Found); over == nil {
					over = time.After(longer)
				}
			case <-again.C:
				break hearing
			case <-over:
				again.Stop()
				return found, nil
			case <-ctx.Done():
				again.Stop()
				return nil, entropy.Errorf(entropy.CodeUnavailable, "no control plane that accepts workers without a token found on this machine's networks").
					WithHint("start the control plane with --trust-lan on a non-loopback address, " +
						"use --join HOST if multicast does not reach it, or give this worker a join token")
			}
		}
	}
}
