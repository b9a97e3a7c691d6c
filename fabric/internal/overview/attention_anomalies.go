package overview

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

const (
	// oldAnomaly is the age from which an open anomaly is shown with its full date.
	oldAnomaly = 30 * 24 * time.Hour
	// analyzerTimeout bounds the wait for an analyzer that is busy.
	analyzerTimeout = 5 * time.Second
	// maxNamed limits the entities that one line names.
	maxNamed = 5
)

// anomalies adds the analyzer's open alarms, and the recent ones that the "entropy surprise" command lists by default.
// A muted alarm is listed, but is not a concern.
func (s *survey) anomalies(ctx context.Context) error {
	if s.conf.Analyzer == nil || s.tenant != "" {
		return nil
	}
	if s.list.AnalyzerErr != nil {
		return s.list.AnalyzerErr
	}
	ctx, cancel := context.WithTimeout(ctx, analyzerTimeout)
	defer cancel()
	all, err := s.conf.Analyzer.Deviations(ctx, entropy.DeviationFilter{Bounded: true, Recent: true, Limit: entropy.MaxBatch})
	if err != nil {
		return err
	}
	var muted []entropy.Deviation
	recent, isMuted := make(map[string]bool, len(all)), map[string]bool{}
	for i := range all {
		recent[all[i].ID] = true
	}
	for i := range s.list.Open {
		switch p := &s.list.Open[i]; {
		case p.Muted:
			d := *p.Deviation
			d.Muted, isMuted[d.ID] = true, true
			muted = append(muted, d)
		case p.Deviation != nil && !recent[p.Deviation.ID]:
			all = append(all, *p.Deviation)
		}
	}
	all = slices.DeleteFunc(all, func(d entropy.Deviation) bool { return isMuted[d.ID] })
	groups := append(analysis.GroupDeviations(all), analysis.GroupDeviations(muted)...)
	last, old := map[bool]int{true: 1}, s.conf.Now().Add(-oldAnomaly)
	slices.SortStableFunc(groups, func(a, b analysis.DeviationGroup) int {
		return cmp.Or(last[!a.Open]-last[!b.Open], last[a.Muted]-last[b.Muted], last[a.Last.Before(old)]-last[b.Last.Before(old)], cmp.Compare(b.Bits, a.Bits))
	})
	s.Anomalies = groups[:min(len(groups), maxOfKind)]
	for i := range groups {
		switch g := &groups[i]; {
		case !g.Open, g.Muted:
		case analysis.IsPeerChannel(g.Channel), g.Channel == incident.Silent: // already reported among the status alarms
		case i >= maxOfKind:
			s.Omitted++
		default:
			s.add(describeAnomaly(g, s.conf.Now()))
		}
	}
	return nil
}

// describeAnomaly explains an open anomaly. In an imported history, one stays open for years if its series ended with it.
func describeAnomaly(g *analysis.DeviationGroup, now time.Time) service.Concern {
	var entities, overdue []string
	for _, m := range g.Members {
		if m.Open {
			entities = append(entities, m.EntityID)
		}
		if m.Overdue > 1 {
			overdue = append(overdue, fmt.Sprintf("%s (%d cases)", m.EntityID, m.Overdue))
		} else if m.Overdue == 1 && m.EntityID != g.EntityID {
			overdue = append(overdue, m.EntityID+" (1 case)")
		}
	}
	text := cmp.Or(append(slices.Clone(g.Why), g.Channel)...)
	if len(entities) > 1 {
		text = "in " + g.EntityID + ", " + text
	}
	if len(overdue) > 0 {
		text += "; overdue: " + named(overdue)
	}
	if len(overdue) > 0 || len(entities) > 1 {
		text += "; see entropy surprise --open --each"
	}
	if now.Sub(g.Last) > oldAnomaly {
		text += "; it dates from " + g.Last.Format(time.DateOnly) +
			"; to end it, run: entropy surprise adopt " + shell.Words(g.EntityID) + " " + shell.Words(g.Step)
	}
	return service.Concern{Kind: service.ConcernAnomaly, Key: anomalyKey(g.EntityID, g.Step), Dismissible: true, Entity: g.EntityID, Step: g.Step,
		At: &g.Last, Title: "anomaly in " + named(entities) + ", step " + g.Step, Detail: text}
}

func named(names []string) string {
	if len(names) > maxNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}
