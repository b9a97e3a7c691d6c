package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// Prediction says what is expected next of a case, when, and how sure that is.
type Prediction struct {
	Step       string               `json:"step"` // the newest of the case
	Next       []sequence.Expected  `json:"expected_next"`
	Since      time.Time            `json:"since"`
	Expect     baseline.Expectation `json:"expect"`
	Deadline   time.Time            `json:"deadline"`   // when it is late; zero: nothing is expected by then
	Confidence float64              `json:"confidence"` // 1 - 1/sqrt(n)
}

// Predict returns what is expected next of an open case.
func (a *Analyzer) Predict(id string) (Prediction, bool) {
	c, ok := a.cases.Peek(id)
	if !ok {
		return Prediction{}, false
	}
	if c.settled {
		return Prediction{}, false
	}
	p := Prediction{Step: c.last.step, Since: c.at}
	if k := a.kinds[c.class]; k != nil {
		p.Next = k.model.Expect(c.context, 3)
	}
	if c.wait.stage == patient || c.wait.stage == late {
		p.Expect, p.Deadline = c.wait.expect, c.wait.since.Add(c.wait.expect.Late)
		p.Confidence = confidence(c.wait.expect.N)
	}
	return p, true
}
