package fabric

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/jobs"
)

// OwnExecutor is the name by which the control plane executes.
const OwnExecutor = "fabric"

const (
	spoolDir = "executor" // in the data directory: results that wait for their verdict
	ownSlots = 8          // how many actions the control plane carries out at once
)

// badExecutors says on one line all that is wrong with the settings.
func badExecutors(err error) error {
	return entropy.Errorf(entropy.CodeInvalid, "executors: %s", strings.ReplaceAll(err.Error(), "\n", "; ")).WithHint("docs/actions/executors.md lists the settings")
}

// checkExecutors finds out which commands the control plane carries out itself, and says
// what is wrong with the settings before anything runs.
func (c *Control) checkExecutors() error {
	x := executor.New(executor.Config{})
	if err := c.cfg.Executors.Register(x); err != nil {
		return badExecutors(err)
	}
	c.registerInProcess(x)
	c.serves = make(map[string]bool)
	for _, command := range x.Commands() {
		c.serves[command] = false
	}
	if c.cfg.Builtin == nil {
		c.cfg.Builtin = jobs.Commands
	}
	for _, command := range c.cfg.Builtin {
		if !slices.Contains(jobs.Commands, command) {
			return entropy.Errorf(entropy.CodeInvalid, "unknown built-in command %q", command).WithHint("the built-in commands are %s", strings.Join(jobs.Commands, ", "))
		}
		if _, configured := c.serves[command]; !configured {
			c.serves[command] = true
		}
	}
	return nil
}

// builtin has the handlers of the fabric's own commands in place of those that are left
// out, or that the settings give to another.
type builtin struct {
	*executor.Executor
	wanted []string
}

// Handle implements [executor.Registry].
func (b builtin) Handle(command string, fn executor.Handler, options ...executor.Option) {
	if slices.Contains(b.wanted, command) && !slices.Contains(b.Commands(), command) {
		b.Executor.Handle(command, fn, options...)
	}
}

// newExecutor returns who carries out the control plane's own commands.
func (c *Control) newExecutor() (*executor.Executor, error) {
	x := executor.New(executor.Config{Name: OwnExecutor, Conn: c.bus.Conn(), Spool: c.dir.Join(spoolDir), Slots: ownSlots, Logger: c.cfg.Logger,
		Consumer: func(command string) string { return bus.CommandConsumer(bus.OwnQueue(command)) }})
	if err := c.cfg.Executors.Register(x); err != nil {
		return x, err
	}
	c.registerInProcess(x)
	return x, jobs.Register(builtin{x, c.cfg.Builtin}, jobs.Config{Service: plainJobs{c.Service()}})
}

// execute carries out the control plane's own commands until ctx ends.
func (c *Control) execute(ctx context.Context) {
	for ctx.Err() == nil {
		x, err := c.newExecutor()
		for _, command := range x.Commands() {
			if err == nil {
				err = c.bus.EnsureCommand(ctx, bus.OwnQueue(command))
			}
			if err == nil { // a subscriber binds to what is there
				err = c.bus.EnsureCommand(ctx, command)
			}
		}
		if err == nil {
			err = x.Run(ctx)
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		c.cfg.Logger.Error("the built-in executor is not running", "error", err)
		select {
		case <-time.After(5 * time.Second):
		case <-ctx.Done():
		}
	}
}
