package rule

import (
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// Limits of a file of rules.
const (
	MaxFile   = 1 << 20 // bytes
	MaxRules  = 200
	MaxText   = 4096 // bytes of a reason, a benefit or an expression
	MaxArgs   = 500  // values in the args of a rule
	maxFired  = 1000 // largest Limit.AtMost
	maxDepth  = 10   // nesting depth of args
	maxReport = 20   // problems reported per file
)

// Set is a validated, compiled rule file. It must not be modified.
type Set struct {
	Zone           *time.Location // time zone for hours and weekdays; UTC by default
	Storm          Storm
	Effect         time.Duration // for this long after an action, deviations count as its side effects
	EntityCooldown time.Duration // minimum time between decisions to act on one entity, across all rules
	Judge          time.Duration // length of the windows compared before and after an action
	MaxAge         time.Duration // maximum age, on receipt, of a deviation that rules act on; 0 means no limit
	Rules          []*Rule
	Digest         string // SHA-256 of the text, hex
}

// Storm configures the guard against bursts of actions. All rules together may request AtMost actions within Per.
// Beyond that they only suggest, until none has tried to act for Quiet.
type Storm struct {
	Limit
	Quiet time.Duration
}

// Limit is a rate limit of AtMost events within Per. The zero value means no limit.
type Limit struct {
	AtMost int
	Per    time.Duration
}

// Defaults for settings that a file omits.
const (
	DefaultStorm    = 20
	DefaultStormPer = 10 * time.Minute
	DefaultQuiet    = 10 * time.Minute
	DefaultEffect   = 15 * time.Minute
	DefaultEntity   = 10 * time.Minute
	DefaultJudge    = time.Hour
	DefaultMaxAge   = time.Hour // older deviations come from imported history
	DefaultCooldown = 30 * time.Minute
)

// flood limits the suggestions of all rules to a rate that a person can read.
var flood = Limit{AtMost: 100, Per: time.Hour}

// Rule defines the response to the deviations that match a condition.
type Rule struct {
	Name       string
	When       string // the expression's text
	Mode       analysis.RuleMode
	Cooldown   time.Duration // minimum time between firings for one entity
	AtMost     Limit         // rate limit across all entities
	Matches    int           // matches per entity needed to fire; 1 fires on the first
	Hold       time.Duration // how long a deviation must last before the rule fires
	Reversible bool
	Do         Do

	when    *condition
	remedy  bool // the rule is for failing, slow or fast workers, or stuck jobs; see remedy.go
	silence bool // the rule is for silent sources
	perCase bool // Cooldown, Matches and Hold apply to each case instead of each entity
}

// Do is the template for a rule's action.
type Do struct {
	Command  string
	Priority string
	TTL      time.Duration
	Timeout  time.Duration
	DryRun   bool

	entity, reason, benefit *template
	args                    *argument // nil: none
	chosen                  string    // the first of actorTemplates, or ""
}

// rule returns a rule by its name, or nil.
func (s *Set) rule(name string) *Rule {
	for _, r := range s.Rules {
		if r.Name == name {
			return r
		}
	}
	return nil
}
