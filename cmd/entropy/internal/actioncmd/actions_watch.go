package actioncmd

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// watchInterval is the polling interval for the progress of a watched action.
const watchInterval = 500 * time.Millisecond

const watchLong = `Follow an action until it finishes. The command prints each event, the progress that the
executor reports, and the action's output. The exit code is 0 if the action succeeded,
and 7 if it failed or was canceled.`

func actionsWatchCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "watch ID", Short: "Follow an action until it finishes", Long: watchLong, Args: cli.Argument(1, 1, "an action ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		id, err := ParseActionID(args[0])
		if err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		return watchAction(ctx, a, service, id)
	})
}

func watchAction(ctx context.Context, a *cli.App, service cli.Client, id entropy.ActionID) error {
	f := entropy.EventFilter{Entity: core.Entity(actions.KindAction, string(id))}
	p := a.NewPatience(cli.WatchPatience)
	var last time.Time // time of the last progress report printed
	var seen int64     // bytes of output already printed
	for {
		info, err := service.Action(ctx, id) // read before the events, so that the final event is not missed
		var page entropy.EventPage
		if err == nil {
			page, err = service.Events(ctx, f)
		}
		if err != nil {
			if err := p.Failed(ctx, err); err != nil {
				return err
			}
			continue
		}
		p.OK()
		for i := range page.Events {
			e := &page.Events[i]
			if err := a.One(e, func() error { return a.Printf("%s  %s\n", cli.Stamp(&e.TS), formatEvent(e)) }); err != nil {
				return err
			}
		}
		if w := info.Progress; w != nil && w.At.After(last) {
			last = w.At
			if err := showProgress(a, w, seen); err != nil {
				return err
			}
			seen = w.Written
		}
		f.After = page.Next
		if f.Wait = watchInterval; info.State.Terminal() && len(page.Events) == 0 {
			return actionOutcome(&info)
		} else if info.State.Terminal() {
			f.Wait = 0
		}
	}
}

// showProgress prints an executor's progress report and the action's output from the given byte offset on.
func showProgress(a *cli.App, w *actions.ActionProgress, seen int64) error {
	if a.Global.Output != cli.OutputText {
		return nil
	}
	if w.Percent != nil || w.Message != "" {
		if err := a.Printf("%s  progress  %s\n", cli.Stamp(&w.At), cli.Printable(formatProgress(w))); err != nil {
			return err
		}
	}
	output, missing := w.Since(seen)
	if missing > 0 {
		if err := a.Printf("  [skipped %d bytes: the output arrived too fast]\n", missing); err != nil {
			return err
		}
	}
	if output = strings.TrimSuffix(output, "\n"); output == "" {
		return nil
	}
	return a.Printf("  %s\n", strings.ReplaceAll(cli.PrintableLines(output), "\n", "\n  "))
}

// formatEvent formats an action event as one line.
func formatEvent(e *entropy.Event) string {
	var at struct {
		Attempt   int    `json:"attempt"`
		DryRun    bool   `json:"dry_run"`
		Executor  string `json:"executor"`
		Reason    string `json:"reason"`
		Error     string `json:"error"`
		Message   string `json:"message"`
		Principal string `json:"principal"`
	}
	_ = json.Unmarshal(e.Attrs, &at) // missing attributes are omitted
	words := []string{strings.TrimPrefix(e.Type, "action.")}
	if at.DryRun {
		words[0] += ", dry run"
	}
	if at.Attempt > 0 {
		words = append(words, "attempt "+strconv.Itoa(at.Attempt))
	}
	if who := at.Executor + at.Principal; who != "" {
		words = append(words, "by "+who)
	}
	if at.Reason != "" {
		words = append(words, at.Reason)
	}
	if why := at.Message + at.Error; why != "" {
		words = append(words, why)
	}
	return cli.Printable(strings.Join(words, "  "))
}
