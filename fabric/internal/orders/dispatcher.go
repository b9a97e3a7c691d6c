// Package orders connects actions to their executors. An order is the message that tells an executor to run one attempt
// of an action. The package owns the bus and publishes orders on it. It receives action requests, and the executors'
// reports and command descriptions. It also checks who may request which command, and runs the control plane's own
// executor. Without a bus it executes only the in-process commands.
package orders

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/enroll"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/settings"
	"github.com/entropy-fabric/entropy/persistence/journal"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// Config configures a [Dispatcher].
type Config struct {
	Dir     string // the data directory
	Journal *journal.Journal
	Tokens  *enroll.Tokens
	User    func(principal string) (core.Principal, bool) // see actors.Config
	Logger  *slog.Logger
	// Barrier returns once the standby of a pair has everything that was written.
	Barrier func(context.Context) error

	// Bus configures the bus; nil means none. The dispatcher sets Bus.DeadLetter itself, and extends Bus.Rebuild to
	// republish the orders that no executor has accepted.
	Bus *bus.Config
	// Fallback is the embedded server's address if Bus.Listen is taken; "" makes that an error.
	Fallback string

	Executors all.Config
	Builtin   []string // the commands about jobs, workers and actors to execute; nil means all
	// InProcess are the commands that need the control plane's own state. RegisterInProcess adds their handlers.
	InProcess         []string
	RegisterInProcess func(to, pausable executor.Registry)
	// Pause holds back the commands of Executors, and those that RegisterInProcess adds as pausable.
	Pause settings.Pause
}

// Dispatcher routes action orders to executors and their reports to the actors. It is safe for concurrent use.
type Dispatcher struct {
	conf    Config
	journal *journal.Journal
	tokens  *enroll.Tokens
	log     *slog.Logger

	system  atomic.Pointer[actors.System] // nil until Connect; the bus may call back earlier
	service entropy.Service
	inbox   func() *ingest.Inbox

	direct   *directOrders
	bus      *bus.Bus        // nil if there is none
	external bool            // the bus is an external server
	facts    *bus.Sink       // publishes the journal's events on the bus
	asks     []*bus.Requests // subscriptions to actions.ask
	serves   map[string]bool // the commands that the control plane executes itself; the value is true if built in
	catalog  catalog

	configured sync.Map // the commands that conf.Pause holds back
}

// Open starts the bus. Call it before the actors start, because they issue orders while they
// recover, and then call [Dispatcher.Connect].
func Open(ctx context.Context, conf Config) (*Dispatcher, error) {
	d := &Dispatcher{conf: conf, journal: conf.Journal, tokens: conf.Tokens, log: conf.Logger, direct: newDirectOrders()}
	if conf.Bus == nil {
		conf.RegisterInProcess(d.direct, pausable{d.direct, d})
		return d, nil
	}
	if err := d.checkExecutors(); err != nil {
		return nil, err
	}
	d.direct.Handle(sendactor.Command, d.withHeartbeats(d.forRequester(d.sendActor)))
	if err := d.catalog.load(ctx, d.journal); err != nil {
		return nil, err
	}
	if err := d.startBus(ctx, *conf.Bus); err != nil {
		return nil, err
	}
	d.tokens.ShutOut = func(t auth.TokenInfo) {
		d.bus.Revoke(bus.Credential{Name: t.Name})
		if t.Role == core.RoleExecutor {
			d.reissueOrders() // the revoked executor's orders may now belong to another executor
		}
	}
	d.tokens.Executes = d.ensureCommands
	d.ensureCommands(ctx, d.tokens.Commands())
	d.facts = bus.NewSink(d.bus, d.journal)
	d.facts.TellAskers(d.askerOf)
	return d, nil
}

func (d *Dispatcher) startBus(ctx context.Context, conf bus.Config) (err error) {
	d.external, conf.DeadLetter = conf.URL != "", d.recordDeadLetter
	conf.Rebuild = func() { // the bus has lost messages, or its store was wiped
		d.conf.Bus.Rebuild()
		d.reissueOrders()
	}
	d.bus, err = bus.Start(ctx, conf)
	if d.conf.Fallback != "" && entropy.ErrorCode(err) == entropy.CodeUnavailable {
		conf.Listen = d.conf.Fallback
		d.bus, err = bus.Start(ctx, conf)
	}
	if err != nil {
		return err
	}
	// Subscribe now, so that a request that arrives before Run waits for its answer.
	for _, subject := range []string{bus.SubjectAsk, bus.SubjectAsk + ".*"} {
		asks, err := d.bus.Subscribe(subject)
		if err != nil {
			d.bus.Close()
			return err
		}
		d.asks = append(d.asks, asks)
	}
	return nil
}

// Connect supplies the dispatcher's remaining dependencies. Call it as soon as the actors have started. The
// built-in commands act on service. inbox is not called before Run.
func (d *Dispatcher) Connect(system *actors.System, service entropy.Service, inbox func() *ingest.Inbox) {
	d.service, d.inbox = service, inbox
	d.system.Store(system)
}

// Run processes requests and reports, and executes the control plane's own commands, until ctx ends.
func (d *Dispatcher) Run(ctx context.Context) {
	var working sync.WaitGroup
	defer working.Wait()
	working.Go(func() {
		if pause := d.conf.Pause; pause != (settings.Pause{}) && pause.Wait(ctx) == nil {
			d.reissueOrders()
		}
	})
	if d.bus != nil {
		working.Go(func() { d.resumeSends(ctx) })
		working.Go(func() { d.runBus(ctx) })
	}
	d.runDirect(ctx)
}

// Close stops the bus. Close the actors first.
func (d *Dispatcher) Close() {
	if d.bus != nil {
		d.bus.Close()
	}
}

// Bus returns the bus, or nil if there is none.
func (d *Dispatcher) Bus() *bus.Bus { return d.bus }

// Sink returns the sink that publishes the journal on the bus, if there is one.
func (d *Dispatcher) Sink() outbox.Sink { return d.facts }

// OnlyCommands returns the commands that can run without a bus. If there is a bus, it returns nil, meaning all commands.
func (d *Dispatcher) OnlyCommands() []string {
	if d.bus == nil {
		return d.conf.InProcess
	}
	return nil
}
