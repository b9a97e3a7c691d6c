package reflex

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/rule"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/skim"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// Ledger is the subset of the ledger that a [Reflex] uses.
type Ledger interface {
	Events(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error)
	// Record stores observations in one transaction, deduplicated by event ID.
	Record(ctx context.Context, at time.Time, obs []analysis.Observation, dead []analysis.DeadItem) (known []bool, ids []int64, err error)
}

// Config configures a [Reflex]. Ledger and Ask are required.
type Config struct {
	Ledger Ledger
	// Ask requests an action. It must be idempotent for each action ID.
	Ask func(ctx context.Context, r entropy.ActionRequest) (entropy.ActionResult, error)
	// File is the path of the rule file, which is reloaded when it changes. "" selects the built-in rules.
	File string
	// Load, if not nil, is called instead of reading File, at the start and every few seconds. It returns the rules to
	// apply. With an error, it may return the last good rules for the start.
	Load func() (*rule.Set, error)
	// Remedies reports whether the rules' responses to failing or slow workers and to stuck jobs are currently carried
	// out, or only suggested. Nil means that they are carried out.
	Remedies func() bool
	// OwnSendActor reports whether send_actor is currently a user's own command. Nil means that it is not.
	OwnSendActor func() bool
	Now          func() time.Time // nil means time.Now
	Logger       *slog.Logger     // nil discards
}

const (
	// Name is the name of the rule engine's ledger cursor and of its principal.
	Name = "rules"

	replayWindow   = 28 * 24 * time.Hour // how far back findings and actions are replayed after a restart
	tick           = time.Second
	reloadInterval = 5 * time.Second  // interval between checks of the rule file
	maxRowAge      = 15 * time.Minute // age after which a row no longer triggers rules
)

// maxReplayRows limits the number of rows replayed after a restart. It is a variable so that a test can lower it.
var maxReplayRows = 1_000_000

// Principal is the identity under which rules request actions.
var Principal = core.Principal{Role: core.RoleProducer, Name: Name}

// Reflex applies rules to a ledger.
type Reflex struct {
	cfg      Config
	remedies atomic.Bool // the result of HasRemedies; atomic because startup holds mu for a long time

	mu       sync.Mutex
	set      *rule.Set
	engine   *rule.Engine
	loaded   time.Time
	problem  string      // why the latest version of the file was rejected
	seen     os.FileInfo // the file's metadata at the last check
	row      uint64      // the last row applied
	ready    bool        // the ledger was read up to the cursor
	caughtUp bool        // the ledger was read to its end
	waiting  []rule.Order
	storming bool // the rules are requesting too many actions, and that has been logged
}

// New returns a Reflex with the rules in cfg.File. It fails with CodeInvalid if the file is invalid.
func New(cfg Config) (*Reflex, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	r := &Reflex{cfg: cfg, loaded: cfg.Now().UTC()}
	set, err := r.load()
	if err != nil && (set == nil || cfg.Load == nil) {
		return r, err
	}
	if r.set = set; err != nil {
		r.problem = err.Error()
	}
	r.announce(set)
	return r, nil
}

// announce publishes whether newly loaded rules have remedies, and logs what they probably do by mistake.
func (r *Reflex) announce(set *rule.Set) {
	r.remedies.Store(set.HasRemedies())
	for _, warning := range rule.Warnings(rule.New(set).Report(r.loaded).Rules) {
		r.cfg.Logger.Warn("the rules file may have a mistake", slog.String("warning", warning), slog.String("file", r.cfg.File))
	}
}

// load returns the latest rules. It parses the file only if it has changed or was invalid.
func (r *Reflex) load() (set *rule.Set, err error) {
	if r.cfg.Load != nil {
		return r.cfg.Load()
	}
	info, err := os.Stat(r.cfg.File)
	if err == nil && r.problem == "" && r.seen != nil && info.ModTime().Equal(r.seen.ModTime()) && info.Size() == r.seen.Size() {
		return r.set, nil
	}
	set, r.seen, err = Load(r.cfg.File)
	return set, err
}

// Load reads and validates a rule file. An empty name selects the built-in rules.
func Load(file string) (*rule.Set, os.FileInfo, error) {
	if file == "" {
		s, err := rule.Parse(rule.Standard())
		return s, nil, err
	}
	info, err := os.Stat(file)
	if err == nil && info.Size() > rule.MaxFile {
		return nil, info, entropy.Errorf(entropy.CodeTooLarge, "%s: the rule file has %d bytes, at most %d are allowed", file, info.Size(), rule.MaxFile)
	}
	var text []byte
	if err == nil {
		text, err = textfile.ReadFile(file, rule.MaxFile)
	}
	if err != nil {
		return nil, info, entropy.Errorf(entropy.CodeInvalid, "rules: %v", err).WithHint("pass a rule file with --rules, or omit the flag to use the built-in rules")
	}
	s, err := rule.Parse(text)
	return s, info, err
}

// Begin replays the ledger up to row, the position of the caller's cursor. Pass later rows to Handle.
func (r *Reflex) Begin(ctx context.Context, row uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.row = row
	return r.rebuild(ctx)
}

// rebuild creates an engine for the current rules and replays the ledger into it, up to r.row.
func (r *Reflex) rebuild(ctx context.Context) error {
	var e *rule.Engine
	n := maxReplayRows + 1
	for span := replayWindow; n > maxReplayRows; span /= 2 { // halve the period until the rows fit the limit
		e, n = rule.New(r.set), 0
		if err := r.each(ctx, entropy.LedgerFilter{Types: rule.Facts()}, func(_ uint64, x rule.Row) bool {
			e.Recall(&x.Event)
			return true
		}); err != nil {
			return err
		}
		if err := r.each(ctx, entropy.LedgerFilter{Types: rule.Findings(), From: r.cfg.Now().Add(-span)}, func(row uint64, x rule.Row) bool {
			if row > r.row || n > maxReplayRows {
				return false
			}
			n++
			e.Apply(x, false)
			return true
		}); err != nil {
			return err
		}
	}
	r.engine, r.ready = e, true
	r.waiting = append(r.waiting, e.Unasked(r.cfg.Now())...)
	r.cfg.Logger.Info("the rules know the ledger", slog.Int("rules", len(r.set.Rules)), slog.Int("rows", n), slog.Uint64("row", r.row))
	return nil
}

// each calls f with rows of the ledger in order, until it returns false.
func (r *Reflex) each(ctx context.Context, q entropy.LedgerFilter, f func(uint64, rule.Row) bool) error {
	for q.Limit = entropy.MaxIngest; ; {
		page, err := r.cfg.Ledger.Events(ctx, q)
		if err != nil {
			return fmt.Errorf("read the ledger for the rules: %w", err)
		}
		for i := range page.Entries {
			x := rule.Row{At: page.Entries[i].ReceivedAt}
			if skim.Event(page.Entries[i].Event, &x.Event) == nil && !f(page.Entries[i].Row, x) {
				return nil
			}
		}
		if len(page.Entries) < q.Limit {
			return nil
		}
		q.After = page.Next
	}
}

// Types returns the event types that must be passed to Handle.
func Types() []string { return append(rule.Facts(), rule.Findings()...) }

// Handle processes the next rows. After an error it is safe to pass the same rows again.
func (r *Reflex) Handle(ctx context.Context, rows []analysis.LedgerEntry) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ready {
		return entropy.Errorf(entropy.CodeUnavailable, "the rule engine has not started")
	}
	r.engine.SuggestRemedies(r.cfg.Remedies != nil && !r.cfg.Remedies())
	r.engine.SetOwnSendActor(r.cfg.OwnSendActor != nil && r.cfg.OwnSendActor())
	for i := range rows {
		if err := r.perform(ctx); err != nil {
			return err
		}
		if rows[i].Row <= r.row {
			continue // already applied by a call that failed later
		}
		x := rule.Row{At: rows[i].ReceivedAt}
		r.row = rows[i].Row
		if skim.Event(rows[i].Event, &x.Event) != nil {
			continue
		}
		r.waiting = append(r.waiting, r.engine.Apply(x, r.cfg.Now().Sub(x.At) < maxRowAge)...)
	}
	return r.perform(ctx)
}

// HasRemedies reports whether the current rules respond to failing or slow workers or to stuck jobs.
func (r *Reflex) HasRemedies() bool { return r.remedies.Load() }

// Reached notifies the Reflex that Handle has received every row of the ledger.
func (r *Reflex) Reached(uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.caughtUp = r.ready
}

// Run advances the rules' timers and watches the rule file until ctx ends.
func (r *Reflex) Run(ctx context.Context) {
	t := time.NewTicker(tick)
	defer t.Stop()
	var looked time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		now := r.cfg.Now()
		if now.Sub(looked) >= reloadInterval || now.Before(looked) {
			r.reload(ctx)
			looked = now
		}
		r.advance(ctx, now)
	}
}

// advance advances the engine to now and executes the decisions that are due.
func (r *Reflex) advance(ctx context.Context, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.caughtUp {
		return // an unread row may resolve the condition that is now due
	}
	r.waiting = append(r.waiting, r.engine.Advance(now, true)...)
	if err := r.perform(ctx); err != nil && ctx.Err() == nil {
		r.cfg.Logger.Warn("cannot carry out a rule's decision; retrying", slog.Any("error", err))
	}
	if on := r.engine.Storming(now); on != r.storming {
		r.storming = on
		if on {
			r.cfg.Logger.Warn("too many actions at once: all rules only suggest actions until the storm ends",
				slog.Int("at_most", r.set.Storm.AtMost), slog.Duration("within", r.set.Storm.Per))
		} else {
			r.cfg.Logger.Info("the storm of actions is over: each rule goes as far again as it says")
		}
	}
}

// perform executes the pending decisions in order. After an error, the rest stay queued.
func (r *Reflex) perform(ctx context.Context) error {
	for len(r.waiting) > 0 {
		o := r.waiting[0]
		if err := r.record(ctx, &o.Event); err != nil {
			return err
		}
		if o.Ask != nil {
			refused, err := r.ask(core.WithPrincipal(ctx, Principal), o.Ask)
			if err != nil && refused == nil {
				return err
			}
			r.waiting = append(r.waiting, refused...)
		}
		r.waiting[0] = rule.Order{}
		r.waiting = r.waiting[1:]
	}
	r.waiting = nil
	return nil
}

// record stores an event in the ledger, unless it is already there.
func (r *Reflex) record(ctx context.Context, ev *entropy.Event) error {
	body, err := json.Marshal(ev)
	if err != nil {
		return fmt.Errorf("encode %s: %w", ev.Type, err)
	}
	_, _, err = r.cfg.Ledger.Record(ctx, r.cfg.Now(), []analysis.Observation{{Event: *ev, Body: body, Origin: Name}}, nil)
	return err
}

// ask requests the action that a rule has suggested. If the request is rejected permanently, it returns the error
// together with the orders that record the rejection. If it returns only an error, the request may be retried.
func (r *Reflex) ask(ctx context.Context, s *entropy.Suggestion) ([]rule.Order, error) {
	request, err := rule.Request(s)
	if err != nil {
		return nil, err
	}
	_, err = r.cfg.Ask(ctx, request)
	switch entropy.ErrorCode(err) {
	case entropy.CodeConflict: // already requested under an earlier version of the rules
		return nil, nil
	case entropy.CodeInvalid, entropy.CodeTooLarge, entropy.CodeForbidden, entropy.CodeOverloaded:
		r.cfg.Logger.Warn("a rule's action was rejected", slog.String("rule", s.Rule), slog.String("entity", s.Entity), slog.Any("error", err))
		return r.engine.Refused(s.ID, err.Error(), r.cfg.Now()), err
	}
	return nil, err
}

// reload reads the rule file again if it has changed. If the file is invalid, the current rules are kept.
func (r *Reflex) reload(ctx context.Context) {
	if r.cfg.File == "" {
		return
	}
	load := r.load
	if r.cfg.Load != nil { // call it without the lock, because the file system may hang
		set, err := r.cfg.Load()
		load = func() (*rule.Set, error) { return set, err }
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ready {
		return
	}
	set, err := load()
	if err != nil {
		if text := err.Error(); text != r.problem {
			r.problem = text
			r.cfg.Logger.Error("the changed rule file is invalid; keeping the previous rules", slog.String("file", r.cfg.File), slog.Any("error", err))
		}
		return
	}
	r.problem = ""
	if set.Digest == r.set.Digest {
		return
	}
	before := r.set
	if r.set = set; r.rebuild(ctx) != nil {
		r.set, r.seen = before, nil // retry at the next check
		return
	}
	r.loaded = r.cfg.Now().UTC()
	r.announce(set)
	r.cfg.Logger.Info("the file of rules was read again", slog.String("file", r.cfg.File), slog.Int("rules", len(set.Rules)))
}
