package worker

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/serverlist"
)

// inTree reports whether an assignment is for an actor or for a descendant of an actor.
func inTree(a *jobs.Assignment) bool { return a.Spec.Actor || len(a.Ancestors) > 0 }

// actorsWithout returns the actor jobs on the executor ex that have not been told the control plane's current URLs. The
// servers argument lists those URLs, separated by commas.
func (s *slots) actorsWithout(servers string, ex executor) (ids []entropy.AssignmentID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, h := range s.held {
		if h.actor && h.ex == ex && h.servers != servers {
			ids = append(ids, id)
		}
	}
	return ids
}

// noteServers records the URLs that an actor was given.
func (s *slots) noteServers(id entropy.AssignmentID, servers string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[id]; h != nil {
		h.servers = servers
	}
}

// updateActors tells running actors when the control plane's URLs have changed. It writes the URLs to a file that an
// actor's API client reads when a call fails. It runs after each heartbeat.
func (n *Node) updateActors(ctx context.Context) {
	if n.exec == nil || n.conf.Server == nil || !n.updatingActors.TryLock() {
		return
	}
	defer n.updatingActors.Unlock()
	servers := n.conf.Server()
	for _, id := range n.slots.actorsWithout(servers, n.exec) {
		err := n.exec.writeServers(ctx, id, servers)
		if err == nil {
			n.slots.noteServers(id, servers)
		} else if !errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil { // ErrNotExist means that the actor has not started yet, or has ended
			n.log.Warn("cannot give an actor the control plane's addresses", slog.String("assignment_id", string(id)), slog.Any("error", err))
		}
	}
}

// writeServers writes the URLs into the temporary directory of an actor, or of the interpreter that it runs in.
func (r *remote) writeServers(ctx context.Context, id entropy.AssignmentID, servers string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, err := r.connected(ctx)
	if err == nil {
		id, err = c.ProcessOwner(ctx, id)
	}
	if err != nil {
		return err
	}
	return serverlist.File(filepath.Join(r.root.Temp(id), serverlist.Name)).Write(strings.Split(servers, ","))
}

// addActorVariables adds the control plane's URLs and the parent's ID to an actor's secrets, which already
// contain its token.
func (n *Node) addActorVariables(a *jobs.Assignment, values map[string][]byte) error {
	switch {
	case !a.Spec.Actor:
		return nil
	case n.conf.Server == nil || values[jobs.EnvToken] == nil:
		return entropy.Errorf(entropy.CodeInvalid, "this worker cannot give the actor a token and the address of the control plane")
	}
	servers := n.conf.Server()
	n.slots.noteServers(a.AssignmentID, servers)
	values[jobs.EnvServer], values[jobs.EnvParentID] = []byte(servers), []byte{}
	if depth := len(a.Ancestors); depth > 0 {
		values[jobs.EnvParentID] = []byte(a.Ancestors[depth-1])
	}
	return nil
}

// answerSignal sends a job the signal that the order names, and writes the outcome to conn.
func (n *Node) answerSignal(ctx context.Context, conn io.WriteCloser, o *jobs.TunnelOrder) {
	defer conn.Close()
	sent, err := n.exec.signal(ctx, supervisor.Signal{AssignmentID: o.AssignmentID, Name: o.Signal, Steps: o.Steps})
	switch {
	case err != nil && entropy.ErrorCode(err) != entropy.CodeInvalid:
		return // the signal may have been sent; closing without a reply reports an unknown outcome
	case err == nil && !sent:
		err = entropy.Errorf(entropy.CodeConflict, "the process of job %s has not started yet, or has exited", o.JobID)
	}
	_ = json.NewEncoder(conn).Encode(entropy.AsError(err)) // the client may be gone
}
