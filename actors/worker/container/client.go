package container

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// answerTimeout bounds one runtime command. It allows for a busy disk, and for waiting on the runtime's locks.
const answerTimeout = 30 * time.Second

// Client inspects and removes containers by running a runtime's commands through Exec. It is safe for concurrent
// use. An error means that the runtime failed or did not respond, and the container's state is unknown.
type Client struct {
	Runtime *Runtime
	Exec    Exec
}

// State is a container's state, as reported by the runtime.
type State struct {
	Status    string
	Running   bool
	ExitCode  int
	OOMKilled bool
	Error     string
	StartedAt time.Time
}

// Started reports whether the container's program ever ran.
func (s *State) Started() bool { return s != nil && s.StartedAt.Year() > 1 }

func (c *Client) ask(ctx context.Context, args ...string) (Output, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	return c.Exec(ctx, append([]string{c.Runtime.Program}, args...))
}

// Works probes the runtime, and returns an error if it is unusable.
func (c *Client) Works(ctx context.Context) error {
	r := *c.Runtime
	return r.probe(ctx, c.Exec)
}

// State returns a container's state, or nil if the container does not exist.
func (c *Client) State(ctx context.Context, name string) (*State, error) {
	out, err := c.ask(ctx, "container", "inspect", "--format", "{{json .State}}", name)
	if err != nil {
		return nil, err
	}
	s := new(State)
	if out.Code == 0 && json.Unmarshal([]byte(out.Stdout), s) == nil {
		return s, nil
	}
	names, err := c.list(ctx, "name=^"+strings.ReplaceAll(name, ".", `\.`)+"$")
	if err != nil {
		return nil, err
	}
	if len(names) > 0 {
		return nil, fmt.Errorf("ask %s about container %s: %s", c.Runtime.Kind, name, LastLine(out.Stderr))
	}
	return nil, nil
}

// NotRun reports whether exit code 1 means that the runtime failed to run the command, rather than that the command
// failed. Only nerdctl exits with 1 in that case; podman and docker use 125 to 127. Because nerdctl does not always
// record a start time, NotRun checks whether the container is missing or still in the "created" state.
func (c *Client) NotRun(ctx context.Context, name string, code int) bool {
	if c.Runtime.Kind != Nerdctl || code != 1 {
		return false
	}
	out, err := c.ask(ctx, "container", "inspect", "--format", "{{.State.Status}}", name)
	return err == nil && (out.Code != 0 || strings.TrimSpace(out.Stdout) == "created")
}

// HasImage reports whether an image is on this machine.
func (c *Client) HasImage(ctx context.Context, image string) (bool, error) {
	out, err := c.ask(ctx, "image", "inspect", "--format", "{{.Id}}", image)
	return out.Code == 0, err
}

// Remove kills and removes all containers with the given label value, including stopped ones. It returns nil only
// when the runtime has confirmed that none remain.
func (c *Client) Remove(ctx context.Context, label, value string) error {
	filter := "label=" + label + "=" + value
	ids, err := c.list(ctx, filter)
	if err != nil || len(ids) == 0 {
		return err
	}
	out, err := c.ask(ctx, append([]string{"rm", "--force", "--volumes"}, ids...)...)
	if err != nil {
		return err
	}
	if ids, err = c.list(ctx, filter); err != nil || len(ids) == 0 {
		return err
	}
	return fmt.Errorf("%s still has %d containers: %s", c.Runtime.Kind, len(ids), LastLine(out.Stderr))
}

// list returns the IDs of the containers that match a filter, including stopped ones.
func (c *Client) list(ctx context.Context, filter string) ([]string, error) {
	out, err := c.ask(ctx, "ps", "--all", "--quiet", "--no-trunc", "--filter", filter)
	if err != nil {
		return nil, err
	}
	if out.Code != 0 {
		return nil, fmt.Errorf("list the containers of %s: %s", c.Runtime.Kind, LastLine(out.Stderr))
	}
	return strings.Fields(out.Stdout), nil
}

// Discard kills and removes an assignment's container. It returns nil only when the runtime has confirmed that
// the container is gone.
func (c *Client) Discard(ctx context.Context, assignment string) error {
	out, err := c.ask(ctx, "rm", "--force", "--volumes", Name(assignment))
	if err == nil && out.Code == 0 {
		return nil
	}
	return c.Remove(ctx, LabelAssignment, assignment)
}
