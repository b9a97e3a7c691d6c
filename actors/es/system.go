package es

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/eventstream"
)

// Actor handles messages. Receive is called with one message at a time, never concurrently, and should switch
// on c.Message. A panic crashes the actor: its supervisor recreates it with the function it was spawned with,
// and keeps the messages in its mailbox.
type Actor interface {
	Receive(c *Context)
}

// Config configures a [System]. The zero value works.
type Config struct {
	Logger *slog.Logger
	// Conductor, if not nil, schedules goroutines deterministically, so that a run is reproducible.
	Conductor Conductor
}

// System hosts actors. Its methods are safe for concurrent use.
type System struct {
	actors *actor.ActorSystem
	log    *slog.Logger
	opts   []actor.PropsOption
	closed chan struct{}
	once   sync.Once

	dispatcher actor.Dispatcher
	conductor  Conductor // may be nil
	afterFunc  func(time.Duration, func()) *time.Timer
}

// An actor that crashes is restarted at most maxRestarts times within restartWindow, and is then stopped.
const (
	maxRestarts   = 10
	restartWindow = 10 * time.Second
)

// New returns a system without actors.
func New(cfg Config) *System {
	log := cfg.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	quiet := slog.New(slog.DiscardHandler) // shell.crash logs crashes instead, with their stack
	s := &System{
		log:    log,
		closed: make(chan struct{}),
		actors: actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger { return quiet })),
	}
	shrinkRegistry(s.actors.ProcessRegistry.LocalPIDs)
	s.opts = append(s.opts, actor.WithSupervisor(actor.NewOneForOneStrategy(maxRestarts, restartWindow,
		func(any) actor.Directive { return actor.RestartDirective })))
	if s.conductor = cfg.Conductor; s.conductor != nil {
		s.dispatcher = conducted{s.conductor}
	} else {
		s.dispatcher = newPool(s.closed)
	}
	s.afterFunc = time.AfterFunc
	if c, ok := cfg.Conductor.(timekeeper); ok {
		s.afterFunc = c.AfterFunc
		// Drop protoactor's default subscriber, which keeps a goroutine alive for a second after each undeliverable
		// message.
		s.actors.EventStream = eventstream.NewEventStream()
	}
	s.opts = append(s.opts, actor.WithDispatcher(s.dispatcher), actor.WithMailbox(actor.UnboundedLockfree()))
	return s
}

// shrinkRegistry reduces protoactor's registry from 32,768 maps to 32. Short-lived actors would soon have
// touched them all, and each garbage collection would scan those 10 MB.
func shrinkRegistry(r *actor.SliceMap) {
	for _, bucket := range r.LocalPIDs[1:] {
		bucket.IterCb(r.LocalPIDs[0].Set)
	}
	r.LocalPIDs = slices.Clone(r.LocalPIDs[:1])
}

// Ref is the address of an actor. Calling Tell on the zero Ref does nothing.
type Ref struct {
	pid *actor.PID
	sys *System
}

// Tell sends msg and returns at once. A nil message is not sent, and nothing is
// sent once the system is closed.
func (r Ref) Tell(msg any) {
	if r.pid != nil && msg != nil && !r.sys.isClosed() {
		r.sys.actors.Root.Send(r.pid, msg)
	}
}

// Close stops all sending of messages, including those from timers. Callers that are waiting for an answer get
// an error that the outcome is unknown. Stop the actors afterward.
func (s *System) Close() { s.once.Do(func() { close(s.closed) }) }

func (s *System) isClosed() bool {
	select {
	case <-s.closed:
		return true
	default:
		return false
	}
}

// Spawn starts an actor with the given name, which must be unique. newActor creates the actor, initially and
// after every crash.
func (s *System) Spawn(name string, newActor func() Actor) (Ref, error) {
	pid, err := s.actors.Root.SpawnNamed(s.props(name, newActor), name)
	if err != nil {
		return Ref{}, fmt.Errorf("spawn actor %s: %w", name, err)
	}
	return Ref{pid: pid, sys: s}, nil
}

func (s *System) props(name string, newActor func() Actor) *actor.Props {
	return actor.PropsFromProducerWithActorSystem((&shell{sys: s, name: name, newActor: newActor}).produce, s.opts...)
}

// spawn starts an actor whose name is only for logs.
func (s *System) spawn(name string, newActor func() Actor) Ref {
	return Ref{pid: s.actors.Root.Spawn(s.props(name, newActor)), sys: s}
}

// stop stops an actor after its current message. Queued messages are dropped.
func (r Ref) stop() { r.sys.actors.Root.Stop(r.pid) }

// Stop stops actors and waits until they have stopped. Queued messages are dropped.
func (s *System) Stop(refs ...Ref) {
	ends := make([]actor.Future, 0, len(refs))
	for _, r := range refs {
		if r.pid != nil {
			ends = append(ends, s.actors.Root.StopFuture(r.pid))
		}
	}
	for _, end := range ends {
		_ = end.Wait() // an error only means that it had stopped already
	}
}

// Started is the first message that an actor receives. Again is true if the actor was recreated after a crash
// and has lost its in-memory state, including its timers.
type Started struct{ Again bool }

// Stopped is the last message of an actor.
type Stopped struct{}
