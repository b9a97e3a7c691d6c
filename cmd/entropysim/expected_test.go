package main

import (
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/sim/study"
)

func TestTheStatedRangeHoldsFourOfFiveJobs(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var jobs study.Workload
	for i := range 5000 {
		program := random.IntN(100)
		jobs = append(jobs, study.Job{Name: strconv.Itoa(program), Submit: time.Duration(i) * time.Minute,
			Runtime: time.Duration(float64(program+1) * math.Exp(random.NormFloat64()) * float64(time.Second))})
	}
	stated, below, above := coverage(jobs)
	if within := float64(stated-below-above) / float64(stated); stated < 4000 || stated > 4100 || within < 0.77 || within > 0.83 {
		t.Errorf("%d with a range, %d shorter, %d longer", stated, below, above)
	}
}
