package actors

import (
	"context"
	"io"

	"github.com/entropy-fabric/entropy/actors/internal/accounts"
	"github.com/entropy-fabric/entropy/actors/internal/actions"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/checkpoints"
	"github.com/entropy-fabric/entropy/actors/internal/content"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/kinds"
	"github.com/entropy-fabric/entropy/actors/internal/mail"
	"github.com/entropy-fabric/entropy/actors/internal/results"
	"github.com/entropy-fabric/entropy/actors/internal/schedules"
	"github.com/entropy-fabric/entropy/actors/internal/turns"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorrows"
)

// parts are the subsystems in internal/. Each has a Service, whose methods [System] exports by embedding it.
// Most also have a Manager, with the methods that must not become part of the API.
type parts struct {
	*actionService
	*checkpointService
	*contentService
	*diskService
	*kindService
	*mailService
	ends *mail.EndIndex
	*resultService
	*scheduleService
	*turnService

	gate        *admission.Gate
	accounts    *accounts.Registry
	actions     actions.Manager
	checkpoints checkpoints.Manager
	content     content.Manager
	disk        disk.Manager
	kinds       kinds.Manager
	schedules   schedules.Manager
	turns       turns.Manager
}

// The aliases give the embedded fields distinct, unexported names.
type (
	actionService     = actions.Service
	checkpointService = checkpoints.Service
	contentService    = content.Service
	diskService       = disk.Service
	kindService       = kinds.Service
	mailService       = mail.Service
	resultService     = results.Service
	scheduleService   = schedules.Service
	turnService       = turns.Service
)

// newParts creates the subsystems and connects them. It reads no state and starts no actors.
func (s *System) newParts() (p parts) {
	cfg, trees := &s.cfg, &content.TreeCache{Store: s.cfg.Store}
	p.disk = disk.New(disk.Config{Store: cfg.Disk, Checkpoints: cfg.Checkpoints, LogBytes: cfg.Store.LogBytes,
		InputHashes: trees.InputHashes, Jobs: s.jobs, Operations: s.ops, Removal: &s.removal,
		Actions: cfg.Journal.Actions, Policy: s.policy.Load, Released: cfg.Released, Now: cfg.Now})
	p.actions = actions.New(actions.Config{Journal: cfg.Journal, Operations: s.ops, Bell: s.bell, Clock: s.clock,
		Policy: s.policy.Load, Logger: cfg.Logger, Orders: cfg.Orders, OnlyCommands: cfg.OnlyCommands,
		MaxActions: cfg.MaxActions, Waits: cfg.Waits, MayAsk: cfg.MayAsk, CheckArgs: cfg.CheckArgs, ResolveSend: cfg.ResolveSend,
		MayExecute: cfg.MayExecute, Attending: cfg.Attending, Charge: p.disk.ChargeAction,
		Receipt: func(ctx context.Context, m jobs.NamedMessage) (jobs.NamedReceipt, error) {
			return s.turns.Receipt(ctx, m)
		}})
	p.content = content.New(content.Config{Store: cfg.Store, Trees: trees, Jobs: s.jobs, Events: s.treeJournal.JobEvents, Disk: p.disk, Bell: s.bell,
		Expired: cfg.Expired, Uploaded: s.noteOutput, Logger: cfg.Logger})
	p.gate = &admission.Gate{Jobs: s.jobs, Records: s, Content: p.content, Disk: p.disk, Queued: new(admission.Queued),
		Policy: s.policy.Load, LeaseTTL: cfg.LeaseTTL, User: cfg.User, CheckSecrets: cfg.CheckSecrets, CheckNotify: cfg.CheckNotify, Variables: cfg.Variables}
	p.schedules = schedules.New(schedules.Config{Jobs: s.jobs, Actions: p.actions, Operations: s.ops, Clock: s.clock,
		Gate: p.gate, Submit: s.submit})
	p.kinds = kinds.New(kinds.Config{Journal: cfg.Journal, Jobs: s.jobs, Operations: s.ops, Gate: p.gate, Submit: s.submit, Accept: s.acceptGroup,
		Now: s.clock.Now, Logger: cfg.Logger})
	p.kindService = p.kinds.Service
	p.checkpoints = checkpoints.New(checkpoints.Config{Store: cfg.Checkpoints, Jobs: s.jobs, Operations: s.ops,
		Disk: p.disk, Saved: s.releaseEvacuees, Offered: s.noteUpload, Logger: cfg.Logger})
	p.ends = &mail.EndIndex{Jobs: cfg.Journal.Jobs, Job: cfg.Journal.Job, History: actorrows.Of(cfg.Journal),
		Events: s.treeJournal.JobEvents, Bell: s.bell, Open: s.trees.isOpen}
	p.turns = turns.New(turns.Config{Jobs: s.jobs, Kinds: p.kinds, Operations: s.ops, Bell: s.bell, Disk: p.disk, Events: s.treeJournal.JobEvents,
		EachWake: cfg.Journal.EachWake, Room: s.messageRoom, Start: s.startChild, Worker: s.registry.Info, Rivals: s.rivals,
		Actions: p.actions, Requester: p.gate.Requester,
		OpenContent: func(hash string) (io.ReadCloser, error) { r, _, err := cfg.Store.Open(hash); return r, err },
		Phase:       func(l *jobs.Lease) jobs.Phase { return s.registry.Told(l.WorkerID, l.AssignmentID).Phase },
		Explain:     s.Explain, Log: p.content.Log, Clock: s.listening.Now, Now: s.clock.Now, Logger: cfg.Logger})
	p.turnService = p.turns.Service
	p.mailService = mail.New(mail.Config{Turns: p.turns, Ends: p.ends, TakenOver: s.cfg.TakenOver, Jobs: s.jobs, Operations: s.ops, Bell: s.bell,
		Events: s.treeJournal.JobEvents, Disk: p.disk, Room: s.messageRoom, Unfinished: s.trees.unfinished})
	p.accounts = &accounts.Registry{Journal: cfg.Journal, Policy: s.policy.Load, Now: cfg.Now, FindJob: s.jobs.Find, UsersAdded: cfg.UsersAdded}
	p.resultService = results.New(s.jobs, cfg.Store, results.Cluster{Records: s, User: cfg.User, Worker: s.registry.Info, Now: cfg.Now})
	p.actionService, p.scheduleService = p.actions.Service, p.schedules.Service
	p.diskService, p.contentService, p.checkpointService = p.disk.Service, p.content.Service, p.checkpoints.Service
	return p
}
