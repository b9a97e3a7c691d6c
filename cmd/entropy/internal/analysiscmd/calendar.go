package analysiscmd

import (
	"cmp"
	"context"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/calendar"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// readCalendar reads an iCalendar file and prints the parser's assumptions. All-day events use zone, or the file's
// own time zone if zone is empty.
func readCalendar(a *cli.App, file, zone string) (c *calendar.Calendar, err error) {
	var local *time.Location
	if zone != "" {
		if local, err = time.LoadLocation(zone); err != nil || zone == "Local" {
			return nil, cli.Usagef("invalid --zone %q: unknown time zone", zone).WithHint("use a name such as Europe/Berlin")
		}
	}
	if err := withFile(file, func(r io.Reader) (err error) {
		c, err = calendar.Read(textfile.LimitLines(r), local)
		return err
	}); err != nil {
		return nil, err
	}
	for _, note := range c.Notes {
		a.Notef("%s: %s", file, cli.Printable(note))
	}
	return c, nil
}

// analyzerZone returns the control plane's --analyzer-zone, or "" if it is UTC or unknown.
func analyzerZone(ctx context.Context, a *cli.App) string {
	service, err := a.Connect()
	if err != nil {
		return "" // the next attempt to connect reports the error
	}
	st, err := service.Entropy(ctx, false)
	if err != nil || st.Zone == "UTC" || st.Zone == "Local" {
		return ""
	}
	return st.Zone
}

// muteCalendar creates a mute, a period in which anomalies are ignored, for each event in an iCalendar file. The last
// argument supplies the entity and step to mute. Mutes created from earlier versions of the same events are replaced.
func muteCalendar(ctx context.Context, a *cli.App, file, zone string, like analysis.EntropyMute) error {
	if zone == "" {
		zone = analyzerZone(ctx, a)
	}
	c, err := readCalendar(a, file, zone)
	if err != nil {
		return err
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	before, err := service.Mutes(ctx)
	if err != nil {
		return err
	}
	prefix, all := filepath.Base(file)+"#", []analysis.EntropyMute{}
	has := func(list []analysis.EntropyMute, id string) bool {
		return slices.ContainsFunc(list, func(m analysis.EntropyMute) bool { return m.ID == id })
	}
	for i, m := range c.Mutes {
		m.Entity, m.Step, m.Reason, m.Event = like.Entity, like.Step, cmp.Or(like.Reason, m.Reason), prefix+m.Event
		if m, err = service.Mute(ctx, m); err != nil {
			a.Notef("%s: only %d of its %d mutes were created", file, i, len(c.Mutes))
			return err
		}
		if !has(all, m.ID) {
			all = append(all, m)
		}
	}
	unchanged := !slices.ContainsFunc(all, func(m analysis.EntropyMute) bool { return !has(before, m.ID) })
	for _, m := range before {
		if m.Entity == like.Entity && m.Step == like.Step && !has(all, m.ID) &&
			slices.ContainsFunc(c.UIDs, func(uid string) bool { return uid != "" && prefix+uid == m.Event }) {
			if err := service.Unmute(ctx, m.ID); err != nil {
				return err
			}
			unchanged = false
			a.Notef("removed mute %s, whose event has changed", m.ID)
		}
	}
	if unchanged {
		a.Notef("%s: nothing changed; it has no new or changed events to mute", file)
	}
	return listMutes(a, all)
}
