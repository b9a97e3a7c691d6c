package content

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"iter"
	"math"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
	"github.com/entropy-fabric/entropy/internal/format/turnoutput"
)

// The log of a named actor is the output of the runners that it and its kind had last, without the lines of other actors. Several
// runners may write at once, so an offset into that text is not stable. The cursor has an offset for each runner's attempt instead.

const (
	shownRunners    = 8   // of the kind, besides the unfinished ones and those that have committed searchedEvents
	searchedRunners = 100 // a runner may outlive many later ones
	searchedEvents  = 256 // of the actor
)

// readActorLog is like readLog, for a named actor. The log has one attempt, which ends whenever the kind has no runner.
func (s *Service) readActorLog(ctx context.Context, actor *entropy.Job, q *entropy.LogQuery) (entropy.LogChunk, []string, error) {
	from, err := url.ParseQuery(q.Cursor)
	if err != nil {
		return entropy.LogChunk{}, nil, entropy.Errorf(entropy.CodeInvalid, "invalid cursor").WithHint("use the cursor of the previous chunk")
	}
	if q.Attempt > 1 || q.Member != 0 {
		return entropy.LogChunk{}, nil, entropy.Errorf(entropy.CodeNotFound, "the named actor %q has no attempts or members", actor.Spec.Named)
	}
	commits, unread := s.lastCommits(ctx, actor)
	log := actorLog{store: s.cfg.Store, stream: q.Stream, tag: turnoutput.Tag(*actor.Spec.Named), commits: commits}
	live, err := s.addAttempts(ctx, &log, actor)
	if err = cmp.Or(err, unread); q.Cursor != "" { // the start is behind it, however far the actor has moved on
		log.start = 0
	}
	if q.Offset < 0 && err == nil {
		_, err = log.each(ctx, from, func(line []byte) bool { q.Offset += int64(len(line)); return true })
		q.Offset = max(q.Offset, 0)
	}
	if err != nil {
		return entropy.LogChunk{}, nil, err
	}
	var data []byte
	skip, full := int64(0), false
	if q.Cursor == "" {
		skip = q.Offset
	}
	to, err := log.each(ctx, from, func(line []byte) bool {
		n := min(skip, int64(len(line)))
		if full = len(data) > 0 && len(data)+len(line) > q.Limit; !full {
			data, skip = append(data, line[n:]...), skip-n
		}
		return !full
	})
	q.Offset, q.Cursor = q.Offset+int64(len(data)), to.Encode()
	var keys []string
	for _, t := range log.attempts {
		keys = append(keys, logKey(t.AssignmentID))
	}
	return entropy.LogChunk{Data: data, Next: q.Offset, Cursor: q.Cursor, Attempt: 1, EOF: !full && (!live || actor.State.Terminal())}, keys, err
}

// addAttempts gives a log the attempts of the runners that may have run the actor's turns, and reports whether one of
// those runners is unfinished. Users read all logs of their tenant, but a runner's token reads only its own.
func (s *Service) addAttempts(ctx context.Context, log *actorLog, actor *entropy.Job) (live bool, _ error) {
	f := entropy.JobFilter{Tenant: actor.TenantName(), Name: actor.Spec.Named.Kind + "/", ActiveSince: actor.CreatedAt, OmitEnv: true, Limit: searchedRunners}
	if actor.FinishedAt != nil {
		f.Until = *actor.FinishedAt
	}
	page, err := s.cfg.Jobs.Journal.Jobs(ctx, f)
	if err != nil {
		return false, err
	}
	var ids []entropy.JobID
	for _, c := range log.commits {
		ids = append(ids, c.runner)
	}
	runners := slices.DeleteFunc(page.Jobs, func(j *entropy.Job) bool { return j.RunnerOf() == "" })
	slices.SortStableFunc(runners, func(a, b *entropy.Job) int { return cmp.Compare(endOf(b), endOf(a)) })
	for i, j := range runners {
		if i < shownRunners || !j.State.Terminal() {
			ids = append(ids, j.ID)
		}
	}
	omits := len(runners) == searchedRunners || slices.ContainsFunc(runners, func(j *entropy.Job) bool { return !slices.Contains(ids, j.ID) })
	if omits && actor.Version > searchedEvents && len(log.commits) > 1 { // the lines of earlier turns could have gaps
		log.start = log.commits[1].first
	}
	slices.Sort(ids) // they ascend with time
	who := core.PrincipalFrom(ctx)
	log.attempts = slices.Clone(actor.Attempts) // from before runners existed
	for _, id := range slices.Compact(ids) {
		j, err := s.cfg.Jobs.FindJob(ctx, id) // a listing omits some attempts
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound:
		case err != nil:
			return false, err
		case j.FilesDeletedAt == nil && (who.Role != core.RoleJob || who.Name == string(id)):
			log.attempts, live = append(log.attempts, j.Attempts...), live || !j.State.Terminal()
		}
	}
	return live, nil
}

// commit is a runner's commit of an actor's turns, or of a failure.
type commit struct {
	runner entropy.JobID
	at     time.Time
	first  uint64 // at most the number of its first message
}

// lastCommits returns an actor's last commits, the oldest first.
func (s *Service) lastCommits(ctx context.Context, actor *entropy.Job) (commits []commit, _ error) {
	events, err := s.cfg.Events(ctx, actor.ID, max(actor.Version, searchedEvents)-searchedEvents+1, actor.Version)
	for i, done := 0, uint64(0); i < len(events) && err == nil; i++ {
		var attrs struct {
			Principal string
			Mail      struct{ Number uint64 }
		}
		err = json.Unmarshal(events[i].Attrs, &attrs)
		if _, id := entropy.SplitEntity(attrs.Principal); runnerid.Is(id) {
			commits, done = append(commits, commit{entropy.JobID(id), events[i].TS, done + 1}), max(done, attrs.Mail.Number)
		}
	}
	return commits, err
}

func endOf(j *entropy.Job) int64 {
	if j.FinishedAt == nil {
		return math.MaxInt64
	}
	return j.FinishedAt.UnixNano()
}

// actorLog is one stream of an actor's log.
type actorLog struct {
	store       Store
	stream, tag string
	attempts    []entropy.Attempt // the oldest first
	commits     []commit
	start       uint64 // the lines of earlier messages are left out
}

// source is the next line of one attempt.
type source struct {
	offset int64  // of the line, or of the end
	line   []byte // nil at the end
	number uint64 // the line's place among the actor's messages
	next   func() (struct{}, bool)
	err    error
}

// each offers the lines after a cursor to take, in the order of the actor's messages, until it declines one. It returns
// the cursor after the last line taken.
func (l actorLog) each(ctx context.Context, from url.Values, take func(line []byte) bool) (to url.Values, err error) {
	sources, keys, stops := make([]source, len(l.attempts)), make([]string, len(l.attempts)), make([]func(), len(l.attempts))
	for i := range sources {
		s, t := &sources[i], &l.attempts[i]
		keys[i], s.number = fmt.Sprintf("%x", crc32.ChecksumIEEE([]byte(t.AssignmentID))), l.numberAt(t.AssignedAt)
		offset, _ := strconv.ParseUint(from.Get(keys[i]), 10, 63) // 0 for a new attempt
		s.next, stops[i] = iter.Pull(func(yield func(struct{}) bool) {
			s.offset, s.err = l.eachOf(ctx, t, int64(offset), func(line []byte, number uint64) bool {
				s.line, s.number = line, cmp.Or(number, s.number)
				return yield(struct{}{})
			})
			s.line = nil
		})
		s.next()
	}
	for s := earliest(sources); s != nil && take(s.line); s = earliest(sources) {
		s.next()
	}
	to = url.Values{}
	for i := range sources {
		if stops[i](); sources[i].offset > 0 {
			to.Set(keys[i], strconv.FormatInt(sources[i].offset, 10))
		}
		err = cmp.Or(err, sources[i].err)
	}
	return to, err
}

// numberAt returns the place of the lines that a runner wrote at its start, which have no number.
func (l actorLog) numberAt(start time.Time) uint64 {
	if i := slices.IndexFunc(l.commits, func(c commit) bool { return !c.at.Before(start) }); i >= 0 {
		return l.commits[i].first
	}
	return math.MaxUint64
}

// earliest returns the source whose line comes next, or nil.
func earliest(sources []source) (first *source) {
	for i := range sources {
		if s := &sources[i]; s.line != nil && (first == nil || s.number < first.number) {
			first = s
		}
	}
	return first
}

// eachOf is like each, for one attempt. It leaves out a line that is still being written.
func (l actorLog) eachOf(ctx context.Context, t *entropy.Attempt, offset int64, take func(line []byte, number uint64) bool) (int64, error) {
	for {
		data, next, err := l.store.ReadLog(t.AssignmentID, l.stream, offset, maxLogChunk)
		if err = cmp.Or(err, ctx.Err()); err != nil || len(data) == 0 {
			return offset, err
		}
		if next != offset+int64(len(data)) { // data starts with the note that replaces a gap
			_, rest, _ := bytes.Cut(data[1:], []byte("\n"))
			if !take(data[:len(data)-len(rest)], 0) {
				return offset, nil
			}
			offset = next - int64(len(rest))
			continue
		}
		for bytes.IndexByte(data, '\n') < 0 && len(data) < maxLogChunk { // a read stops at the end of each of the log's files
			rest, end, err := l.store.ReadLog(t.AssignmentID, l.stream, next, maxLogChunk)
			if err != nil {
				return offset, err
			} else if len(rest) == 0 && t.End == "" {
				return offset, nil
			} else if len(rest) == 0 || end != next+int64(len(rest)) {
				break
			}
			data, next = append(data, rest...), end
		}
		if n := bytes.LastIndexByte(data, '\n') + 1; n > 0 {
			data = data[:n]
		}
		for line := range bytes.Lines(data) {
			if own, number := turnoutput.Untag(line, l.tag); own != nil && (number == 0 || number >= l.start) && !take(own, number) {
				return offset, nil
			}
			offset += int64(len(line))
		}
	}
}
