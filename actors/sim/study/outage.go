package study

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// Outage is a period in which part of the cluster fails. By default it is a power loss, which kills running attempts.
type Outage struct {
	At, For time.Duration
	What    string // a worker ("w3"), a rack, "all" workers, or "control": the control plane
	How     string // "" is Kill
}

// The values of Outage.How. Attempts survive a Stop or Cut that is shorter than Config.Notice. Slow and Disk apply only
// to real clusters; a study ignores them.
const (
	Kill = "kill" // power loss
	Stop = "stop" // frozen, like a suspended machine
	Cut  = "cut"  // disconnected but still running
	Slow = "slow" // it gets half of its processor time
	Disk = "disk" // its disk is full
)

var hows = []string{Kill, Stop, Cut, Slow, Disk}

// Special values of Outage.What.
const (
	AllWorkers   = "all"
	ControlPlane = "control"
)

// ReadOutages reads CSV with the columns "at", "for", "what" and optionally "how". Times are seconds, or durations such
// as 90s, 2h or 1d.
func ReadOutages(r io.Reader) (all []Outage, err error) {
	rows := csv.NewReader(textfile.LimitLines(r))
	rows.FieldsPerRecord = -1
	rows.TrimLeadingSpace = true
	rows.Comment = '#'
	header, err := rows.Read()
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the outages have no header: %v", err).WithHint("the first line is: at,for,what")
	}
	at, length, what := slices.Index(header, "at"), slices.Index(header, "for"), slices.Index(header, "what")
	how := slices.Index(header, "how")
	if at < 0 || length < 0 || what < 0 {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the columns are %q", header).WithHint("the first line is: at,for,what")
	}
	for {
		row, err := rows.Read()
		if errors.Is(err, io.EOF) {
			slices.SortStableFunc(all, func(a, b Outage) int { return cmp.Compare(a.At, b.At) })
			return all, nil
		}
		if err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "cannot read the outages: %v", err)
		}
		line, _ := rows.FieldPos(0)
		if len(row) <= max(at, length, what) {
			err = fmt.Errorf("it has %d cells", len(row))
		}
		var o Outage
		if err == nil {
			o.What = row[what]
			o.At, err = span(row[at])
		}
		if err == nil {
			o.For, err = span(row[length])
		}
		if how >= 0 && how < len(row) && err == nil {
			if o.How = row[how]; o.How != "" && !slices.Contains(hows, o.How) {
				err = fmt.Errorf("how is %q; it is %s", o.How, strings.Join(hows, ", "))
			}
		}
		if err == nil && o.What == "" {
			err = errors.New("what is empty; it is a worker, a rack, all or control")
		}
		if err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "line %d: %v", line, err)
		}
		all = append(all, o)
	}
}

// span reads seconds, or a duration.
func span(text string) (time.Duration, error) {
	if x, err := strconv.ParseFloat(text, 64); err == nil && x >= 0 && x < swfMaxRuntime {
		return fromSeconds(x), nil
	}
	d, err := core.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("%q is no time; it is seconds, or as in 90s, 2h or 1d", text)
	}
	return d, nil
}

// Rates configures random outages of individual workers.
type Rates struct {
	MTBF  time.Duration // mean time between the end of an outage and the next; 0 disables outages
	MTTR  time.Duration // mean length, exponential; 0 means ten minutes
	Shape float64       // Weibull shape of the uptimes; 0 means 1 (exponential); below 1, failures cluster
	Seed  uint64
}

// Draw generates random outages that start before the given time.
func (r Rates) Draw(workers int, until time.Duration) (all []Outage) {
	if r.MTBF <= 0 {
		return nil
	}
	shape, repair := cmp.Or(r.Shape, 1), cmp.Or(r.MTTR, 10*time.Minute)
	scale := float64(r.MTBF) / math.Gamma(1+1/shape)
	for w := range workers {
		draw := rand.New(rand.NewPCG(r.Seed, uint64(w)<<8|0x6f))
		for at := time.Duration(0); ; {
			at += time.Duration(scale * math.Pow(draw.ExpFloat64(), 1/shape))
			if at >= until || at < 0 {
				break
			}
			length := max(time.Second, time.Duration(draw.ExpFloat64()*float64(repair)))
			all = append(all, Outage{at.Truncate(time.Millisecond), length.Truncate(time.Millisecond), string(workerName(w)), ""})
			at += length
		}
	}
	slices.SortStableFunc(all, func(a, b Outage) int { return cmp.Or(cmp.Compare(a.At, b.At), strings.Compare(a.What, b.What)) })
	return all
}

// struck returns the indexes of the workers that an outage affects.
func (l *cluster) struck(o *Outage) (all []int) {
	for i := range l.hosts {
		if o.What == AllWorkers || o.What == string(l.names[i]) || o.What == l.hosts[i].Rack && o.What != "" {
			all = append(all, i)
		}
	}
	return all
}
