package content

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"math"
	"net/url"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
	"github.com/entropy-fabric/entropy/internal/format/turnoutput"
)

// The log of a named actor is the output of the runners that it and its kind had last, without the lines of other actors. Several
// runners may write at once, so an offset into that text is not stable. The cursor has an offset for each runner's attempt instead.

const (
	shownRunners    = 8   // of the kind, and of the actor; more are shown while more are unfinished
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
	attempts, live, err := s.runnerAttempts(ctx, actor)
	log := actorLog{s.cfg.Store, q.Stream, turnoutput.Tag(*actor.Spec.Named), attempts}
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
	for _, t := range attempts {
		keys = append(keys, logKey(t.AssignmentID))
	}
	return entropy.LogChunk{Data: data, Next: q.Offset, Cursor: q.Cursor, Attempt: 1, EOF: !full && (!live || actor.State.Terminal())}, keys, err
}

// runnerAttempts returns the attempts of the runners that may have run an actor's turns, oldest first, and whether one of
// those runners is unfinished. Users read all logs of their tenant, but a runner's token reads only its own.
func (s *Service) runnerAttempts(ctx context.Context, actor *entropy.Job) (attempts []entropy.Attempt, live bool, _ error) {
	f := entropy.JobFilter{Tenant: actor.TenantName(), Name: actor.Spec.Named.Kind + "/", ActiveSince: actor.CreatedAt, OmitEnv: true, Limit: searchedRunners}
	if actor.FinishedAt != nil {
		f.Until = *actor.FinishedAt
	}
	page, err := s.cfg.Jobs.Journal.Jobs(ctx, f)
	ids, unread := s.committers(ctx, actor)
	if err := cmp.Or(err, unread); err != nil {
		return nil, false, err
	}
	runners := slices.DeleteFunc(page.Jobs, func(j *entropy.Job) bool { return j.RunnerOf() == "" })
	slices.SortStableFunc(runners, func(a, b *entropy.Job) int { return cmp.Compare(endOf(b), endOf(a)) })
	for i, j := range runners {
		if i < shownRunners || !j.State.Terminal() {
			ids = append(ids, j.ID)
		}
	}
	slices.Sort(ids) // they ascend with time
	who := core.PrincipalFrom(ctx)
	attempts = slices.Clone(actor.Attempts) // from before runners existed
	for _, id := range slices.Compact(ids) {
		j, err := s.cfg.Jobs.FindJob(ctx, id) // a listing omits some attempts
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound:
		case err != nil:
			return nil, false, err
		case j.FilesDeletedAt == nil && (who.Role != core.RoleJob || who.Name == string(id)):
			attempts, live = append(attempts, j.Attempts...), live || !j.State.Terminal()
		}
	}
	return attempts, live, nil
}

// committers returns the runners that have committed an actor's last turns.
func (s *Service) committers(ctx context.Context, actor *entropy.Job) (ids []entropy.JobID, _ error) {
	events, err := s.cfg.Events(ctx, actor.ID, max(actor.Version, searchedEvents)-searchedEvents+1, actor.Version)
	for i := len(events) - 1; i >= 0 && err == nil && len(ids) < shownRunners; i-- {
		var attrs struct{ Principal string }
		err = json.Unmarshal(events[i].Attrs, &attrs)
		if _, id := entropy.SplitEntity(attrs.Principal); runnerid.Is(id) && !slices.Contains(ids, entropy.JobID(id)) {
			ids = append(ids, entropy.JobID(id))
		}
	}
	return ids, err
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
	attempts    []entropy.Attempt
}

// each offers the lines after a cursor to take, until it declines one. It returns the cursor after the last line taken.
func (l actorLog) each(ctx context.Context, from url.Values, take func(line []byte) bool) (to url.Values, err error) {
	to = url.Values{}
	more := true
	for i := range l.attempts {
		key := fmt.Sprintf("%x", crc32.ChecksumIEEE([]byte(l.attempts[i].AssignmentID)))
		offset, _ := strconv.ParseUint(from.Get(key), 10, 63) // 0 for a new attempt
		next := int64(offset)
		if more && err == nil {
			next, more, err = l.eachOf(ctx, &l.attempts[i], next, take)
		}
		if next > 0 {
			to.Set(key, strconv.FormatInt(next, 10))
		}
	}
	return to, err
}

// eachOf is like each, for one attempt. It leaves out a line that is still being written.
func (l actorLog) eachOf(ctx context.Context, t *entropy.Attempt, offset int64, take func(line []byte) bool) (_ int64, more bool, _ error) {
	for {
		data, next, err := l.store.ReadLog(t.AssignmentID, l.stream, offset, maxLogChunk)
		if err = cmp.Or(err, ctx.Err()); err != nil || len(data) == 0 {
			return offset, true, err
		}
		if next != offset+int64(len(data)) { // data starts with the note that replaces a gap
			_, rest, _ := bytes.Cut(data[1:], []byte("\n"))
			if !take(data[:len(data)-len(rest)]) {
				return offset, false, nil
			}
			offset = next - int64(len(rest))
			continue
		}
		for bytes.IndexByte(data, '\n') < 0 && len(data) < maxLogChunk { // a read stops at the end of each of the log's files
			rest, end, err := l.store.ReadLog(t.AssignmentID, l.stream, next, maxLogChunk)
			if err != nil {
				return offset, true, err
			} else if len(rest) == 0 && t.End == "" {
				return offset, true, nil
			} else if len(rest) == 0 || end != next+int64(len(rest)) {
				break
			}
			data, next = append(data, rest...), end
		}
		if n := bytes.LastIndexByte(data, '\n') + 1; n > 0 {
			data = data[:n]
		}
		for line := range bytes.Lines(data) {
			if own := turnoutput.Untag(line, l.tag); own != nil && !take(own) {
				return offset, false, nil
			}
			offset += int64(len(line))
		}
	}
}
