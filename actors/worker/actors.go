package worker

import (
	"context"
	"encoding/json"
	"io"
	"net/netip"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

// inTree reports whether an assignment is of an actor, or of a descendant of one.
func inTree(a *entropy.Assignment) bool { return a.Spec.Actor || len(a.Ancestors) > 0 }

// markTrees notes which of an earlier agent's assignments belong to job trees.
func (s *slots) markTrees(verdicts []entropy.HeldVerdict) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range verdicts {
		if h := s.held[v.AssignmentID]; h != nil && v.InTree && !h.inTree {
			h.inTree = true
			s.inTrees++
		}
	}
}

// addActorVariables adds to an actor's secrets, which include its token, how to use that token.
func (n *Node) addActorVariables(a *entropy.Assignment, values map[string][]byte) error {
	switch {
	case !a.Spec.Actor:
		return nil
	case n.conf.Server == nil || values[entropy.EnvToken] == nil:
		return entropy.Errorf(entropy.CodeInvalid, "this worker cannot give the actor a token and the address of the control plane")
	}
	servers := withPair(n.conf.Server(), strings.Fields(string(values[entropy.EnvServer])))
	values[entropy.EnvServer], values[entropy.EnvParentID] = []byte(servers), []byte{}
	if depth := len(a.Ancestors); depth > 0 {
		values[entropy.EnvParentID] = []byte(a.Ancestors[depth-1])
	}
	return nil
}

// withPair adds the addresses of a pair of control planes to a single URL, so that an actor survives a failover.
// It requires TLS, which proves that an address belongs to this cluster.
func withPair(servers string, addresses []string) string {
	host, secure := strings.CutPrefix(servers, "https://")
	for _, address := range addresses {
		at, _ := netip.ParseAddrPort(address) // it may have a host name
		needsZone := at.Addr().Is6() && at.Addr().IsLinkLocalUnicast()
		if secure && address != host && !needsZone && !strings.Contains(host, ",") {
			servers += ",https://" + address
		}
	}
	return servers
}

// answerSignal carries out a signal order, and writes the outcome to its tunnel.
func (n *Node) answerSignal(ctx context.Context, conn io.WriteCloser, o *entropy.TunnelOrder) {
	defer conn.Close()
	sent, err := n.exec.signal(ctx, supervisor.Signal{AssignmentID: o.AssignmentID, Name: o.Signal, Steps: o.Steps})
	switch {
	case err != nil && entropy.ErrorCode(err) != entropy.CodeInvalid:
		return // the supervisor may have sent it: no answer means an unknown outcome
	case err == nil && !sent:
		err = entropy.Errorf(entropy.CodeConflict, "the process of job %s has not started yet, or has exited", o.JobID)
	}
	_ = json.NewEncoder(conn).Encode(entropy.AsError(err)) // the client may be gone
}
