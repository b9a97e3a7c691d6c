package servercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// followRound is how long one call waits for new events.
const followRound = 20 * time.Second

type eventsFlags struct {
	follow              bool
	after, entity, kind string
	limit               int
	archive             string
}

const eventsLong = `Print the events in the journal, oldest first: every state change of every job and worker.

Each line starts with the event's position, EPOCH:SEQ. Pass it to --after to continue from
there. With --follow and no --after, only new events are printed; use --after 0:0 to start
from the beginning.`

func eventsCommand(a *cli.App) *cobra.Command {
	var f eventsFlags
	c := &cobra.Command{
		Use:   "events",
		Short: "Print or follow the cluster's events",
		Long:  eventsLong,
		Example: `  entropy events --follow
  entropy events --entity job:nightly-42 -o jsonl`,
		Args: cli.Argument(0, 0, ""),
	}
	s := c.Flags()
	s.BoolVarP(&f.follow, "follow", "f", false, "keep printing new events as they occur")
	s.StringVar(&f.after, "after", "", "start after the position `EPOCH:SEQ`")
	s.StringVar(&f.entity, "entity", "", "show only events of this `ENTITY`, as in job:17 or worker:NAME")
	s.StringVar(&f.kind, "type", "", "show only events of this `TYPE`, as in job.lost, or a prefix that ends in a dot, as in job.")
	s.IntVar(&f.limit, "limit", 0, "maximum number of events to print (default: no limit)")
	s.StringVar(&f.archive, "archive", "", "read pruned events from this archive `DIR` instead of the journal")
	return a.Command(c, func(ctx context.Context, _ []string) error { return events(ctx, a, f) })
}

func (f eventsFlags) filter() (entropy.EventFilter, error) {
	filter := entropy.EventFilter{Entity: f.entity, Type: f.kind, Latest: f.follow && f.after == ""}
	if f.after != "" {
		p, err := core.ParsePosition(f.after)
		if err != nil {
			return filter, err
		}
		filter.After = p
	}
	if kind, id := entropy.SplitEntity(f.entity); f.entity != "" && (kind == "" || id == "") {
		return filter, cli.Usagef("invalid --entity %q", f.entity).WithHint("write KIND:ID, as in job:nightly-42")
	}
	if f.limit < 0 {
		return filter, cli.Usagef("--limit must not be negative").WithHint("use 0 for no limit")
	}
	if f.follow {
		filter.Wait = followRound
	}
	return filter, nil
}

func events(ctx context.Context, a *cli.App, f eventsFlags) error {
	filter, err := f.filter()
	if err != nil {
		return err
	}
	if f.archive != "" {
		return archivedEvents(a, f, &filter)
	}
	if f.follow && a.Global.Output == cli.OutputJSON {
		return cli.Usagef("--follow cannot be used with -o json, because the array would never end").WithHint("use -o jsonl")
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	sink := newEventSink(a)
	defer f.noteLimit(sink)
	p := a.NewPatience(cli.SendPatience)
	if err := p.Do(ctx, func() (err error) {
		filter.Entity, err = a.ResolveEntity(ctx, service, f.entity)
		return err
	}); err != nil {
		return err
	}
	for {
		if f.limit > 0 {
			filter.Limit = min(f.limit-sink.count, entropy.MaxBatch)
		}
		var page entropy.EventPage
		err := p.Do(ctx, func() (err error) {
			page, err = service.Events(ctx, filter)
			return err
		})
		if err != nil {
			return err
		}
		p.Limit = cli.WatchPatience
		if err := sink.write(page); err != nil {
			return err
		}
		advanced := page.Next != filter.After
		filter.After, filter.Latest = page.Next, false
		if f.limit > 0 && sink.count >= f.limit || !f.follow && len(page.Events) == 0 && !advanced {
			return sink.close()
		}
	}
}

func (f eventsFlags) noteLimit(sink *eventSink) {
	if f.limit > 0 && !f.follow {
		sink.a.NoteLimit(sink.count, f.limit, "omit --limit to see all events")
	}
}

// archivedEvents prints events that were pruned from the journal to an archive.
func archivedEvents(a *cli.App, f eventsFlags, filter *entropy.EventFilter) error {
	if f.follow {
		return cli.Usagef("--archive and --follow cannot be used together")
	}
	sink := newEventSink(a)
	defer f.noteLimit(sink)
	err := readArchive(f.archive, func(e entropy.Event) error {
		prefix, all := strings.CutSuffix(f.kind, ".")
		switch {
		case e.Seq <= filter.After.Seq, f.entity != "" && e.EntityID != f.entity,
			f.kind != "" && e.Type != f.kind && !(all && strings.HasPrefix(e.Type, prefix+".")):
			return nil
		case f.limit > 0 && sink.count >= f.limit:
			return io.EOF
		}
		return sink.write(entropy.EventPage{Events: []entropy.Event{e}})
	})
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return sink.close()
}

// eventSink writes events in the chosen format as they come.
type eventSink struct {
	a     *cli.App
	count int
}

func newEventSink(a *cli.App) *eventSink { return &eventSink{a: a} }

func (s *eventSink) write(page entropy.EventPage) error {
	for i := range page.Events {
		if err := s.event(page.Next.Epoch, &page.Events[i]); err != nil {
			return err
		}
		s.count++
	}
	return nil
}

func (s *eventSink) event(epoch uint64, e *entropy.Event) error {
	switch s.a.Global.Output {
	case cli.OutputLines:
		return s.a.WriteLine(e)
	case cli.OutputJSON:
		b, err := json.Marshal(e)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(s.a.Stdout, "%s\n  %s", []string{"[", ","}[min(s.count, 1)], b)
		return err
	}
	at := entropy.Position{Epoch: epoch, Seq: e.Seq}
	_, err := fmt.Fprintf(s.a.Stdout, "%-10s %s  %-20s %s%s\n", at, cli.Stamp(&e.TS), cli.Printable(e.Type), cli.Printable(e.EntityID), eventDetail(e))
	return err
}

// close writes the end of the JSON array, if the output is one.
func (s *eventSink) close() error {
	if s.a.Global.Output != cli.OutputJSON {
		return nil
	}
	end := "\n]\n"
	if s.count == 0 {
		end = "[]\n"
	}
	_, err := io.WriteString(s.a.Stdout, end)
	return err
}

// detailKeys lists the attributes shown in text output, in order.
var detailKeys = []string{"attempt", "worker_id", "cause", "reason", "counted", "exit_code",
	"signal", "answer", "retry_at", "slots", "mode", "command", "dry_run", "message"}

// eventDetail formats the attributes in detailKeys as key=value.
func eventDetail(e *entropy.Event) string {
	var attrs map[string]any
	decoder := json.NewDecoder(strings.NewReader(string(e.Attrs)))
	decoder.UseNumber()
	if len(e.Attrs) == 0 || decoder.Decode(&attrs) != nil {
		return ""
	}
	var b strings.Builder
	for _, k := range detailKeys {
		switch v := attrs[k].(type) {
		case map[string]any, []any, nil:
		default:
			fmt.Fprintf(&b, "  %s=%s", strings.TrimSuffix(k, "_id"), cli.Shorten(cli.Printable(fmt.Sprint(v)), 80))
		}
	}
	return b.String()
}
