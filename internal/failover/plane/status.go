//go:build unix

package plane

import (
	"context"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Status reports whether a failover would work now. It returns nil if the plane has no partner.
func (p *Plane) Status() *core.FailoverStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.current()
	if r.ID == "" {
		return nil
	}
	s := &core.FailoverStatus{Synchronous: true, Standby: r.Address, Witness: p.wantedWitness(), Warning: p.warning()}
	s.Reason, s.Problem = p.problem()
	if s.Ready = s.Problem == ""; !p.heard.IsZero() {
		s.SeenAt = new(p.heard.UTC())
	}
	return s
}

// Kept returns the paths of the old data copies that the partner has saved; see [replica.Dir.Keep].
func (p *Plane) Kept() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.partner.Kept
}

// warning describes a risk that does not prevent a failover, or returns "".
func (p *Plane) warning() string {
	name := p.wantedWitness()
	if boot := p.witnesses[name].boot; boot != "" && (boot == p.boot || boot == p.partner.Boot) {
		return "the witness " + name + " shares its host with a control plane, so losing that host stops the pair; choose a worker on a third host"
	}
	return ""
}

// problem returns the component that prevents a failover and an explanation. Both are "" if a failover would work.
func (p *Plane) problem() (reason, text string) {
	r, own := p.current(), p.health.problem()
	switch {
	case !r.Leads() && own != "":
		return replica.ReasonStandby, "this standby is unhealthy: " + own
	case !r.Leads():
		return replica.ReasonStandby, p.followerProblem(r)
	case own != "" && p.partnerProblem() != "":
		return replica.ReasonPrimary, replica.UnhealthyText(own + "; so is the standby: " + p.partnerProblem())
	case own != "":
		return replica.ReasonPrimary, replica.UnhealthyText(own)
	}
	if text = p.standbyProblem(r); text != "" {
		return replica.ReasonStandby, text
	}
	name := p.wantedWitness()
	standby, witness, seen := "the standby at "+r.Address, "the witness "+name, p.witnesses[name]
	switch differ := p.settings.Differences(p.partner.Settings); {
	case seen.problem != "" && time.Since(seen.at) < witnessFresh:
		return replica.ReasonWitness, witness + " cannot write to its data directory: " + seen.problem
	case name != "" && p.witnessID(name) == "":
		return replica.ReasonWitness, witness + " does not answer; it must be a running worker that can reach both control planes"
	case r.Role == failover.Alone || p.partner.State.Role != failover.Standby || p.witnessChanged():
		return replica.ReasonStandby, standby + " is catching up"
	case name != "" && !p.partner.Reaches:
		return replica.ReasonWitness, witness + " cannot reach " + standby
	case p.partner.Version != p.cfg.Version:
		return replica.ReasonSettings, fmt.Sprintf("%s runs version %s, and this control plane %s; an older one may be unable to open the journal",
			standby, p.partner.Version, p.cfg.Version)
	case differ != "":
		return replica.ReasonSettings, replica.SettingsText(standby, differ)
	}
	return "", ""
}

const tokenCommand = "entropy token create --role standby"

// standbyProblem returns the reason why a leader's partner is not following it, or "".
func (p *Plane) standbyProblem(r Record) string {
	standby := "the standby at " + r.Address
	switch {
	case r.Role == failover.Left:
		return "this control plane was promoted by force and has no standby; add one with an empty data directory, and a line from: " + tokenCommand
	case r.Address == "":
		return "the standby has not connected yet"
	case p.stream == nil && p.stranger:
		return "a control plane that is not in this pair answers at " + r.Address +
			"; if that host has a new disk, make it the standby with a line from: " + tokenCommand
	case p.trouble != "":
		return standby + " cannot follow: " + p.trouble
	case p.partnerProblem() != "":
		return standby + " is unhealthy: " + p.partnerProblem()
	case (p.stream == nil || p.overdue(refuseAfter)) && r.Role == failover.Primary && r.Witness != "" && p.witnessID(r.WitnessName) != r.Witness:
		return "it waits for " + standby + " or the witness " + r.WitnessName + ", and neither answers"
	case p.stream == nil, p.overdue(primaryClaims) && time.Now().After(p.claimAt):
		return standby + " does not answer"
	case r.Role == failover.Alone && p.partner.Slow:
		return standby + " has a disk that is too slow for answers to wait for it"
	}
	return ""
}

func (p *Plane) followerProblem(r Record) string {
	other := "the control plane at " + r.Address
	switch {
	case p.stream == nil && p.stranger:
		return other + " is no longer in this pair: it was restored, has a new disk, or ended the pair; " +
			"this copy may be newer, so either stop that one and promote this one, or pair again with a new --data directory"
	case p.trouble != "":
		return "it cannot follow " + other + ": " + p.trouble
	case p.stream != nil && r.Role == failover.Standby:
		return ""
	case p.stream != nil:
		return "it follows " + other + ", and is not paired yet"
	case r.Role == failover.Behind:
		return "it waits for " + other + ", which may have acknowledged work that this copy lacks; " +
			"if that one cannot start, see what a promotion would lose: entropy promote --data " + p.cfg.Dir
	case r.Witness == "" || !p.mayLead():
		return "it waits for " + other + "; if that host is gone for good, run: entropy promote --old-is-dead --data " + p.cfg.Dir
	}
	return "it waits for " + other + ", or for the witness " + r.WitnessName + " to let it take over"
}

// report logs each change in failover readiness. A plane that is not serving has no other way to report it.
func (p *Plane) report(ctx context.Context) {
	if p.AwaitPartner(ctx) != nil {
		return
	}
	for said := "?"; retry.Sleep(ctx, time.Second) == nil; {
		switch s := p.Status(); s.Problem {
		case said:
		case "":
			p.cfg.Logger.Info("failover is ready", "partner", s.Standby, "witness", s.Witness)
			said = ""
		default:
			p.cfg.Logger.Warn("failover is not ready", "why", s.Problem)
			said = s.Problem
		}
	}
}
