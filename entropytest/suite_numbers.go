package entropytest

import (
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// listed returns the IDs of all jobs that a filter selects, newest first.
func (s *suite) listed(f entropy.JobFilter) (ids []entropy.JobID) {
	s.Helper()
	for {
		page, err := s.Service.Jobs(s.ctx, f)
		s.must(err)
		for _, j := range page.Jobs {
			ids = append(ids, j.ID)
		}
		if f.Cursor = page.Next; f.Cursor == "" {
			return ids
		}
	}
}

func (s *suite) wantListed(f entropy.JobFilter, want ...entropy.JobID) {
	s.Helper()
	if got := s.listed(f); !slices.Equal(got, want) {
		s.Fatalf("filter %+v selects %v, want %v", f, got, want)
	}
}

// testNumbers checks that jobs, arrays and array members get increasing numbers, and that a number is skipped if a job
// already uses it as its ID.
func testNumbers(s *suite) {
	first := s.job(s.submit(once()))
	taken := entropy.JobID(strconv.FormatUint(first.Number+2, 10))
	s.all(entropy.Submission{ID: taken, Spec: once()})
	s.all(entropy.Submission{ID: "arr", Spec: once(), Array: &entropy.ArraySpec{Last: 1}})
	var last uint64
	for _, id := range []entropy.JobID{first.ID, taken, "arr", "arr.0", "arr.1"} {
		n := s.job(id).Number
		if n <= last || n == first.Number+2 {
			s.Fatalf("job %s has number %d after %d; %s is an ID", id, n, last, taken)
		}
		s.wantListed(entropy.JobFilter{Number: n}, id)
		s.wantListed(entropy.JobFilter{Number: n, Tenant: "other"})
		last = n
	}
	s.wantListed(entropy.JobFilter{Number: last + 1})

	// A repeated submission keeps its number, and the API does not accept a job number in place of an ID.
	_, err := s.Service.Submit(s.ctx, []entropy.Submission{{ID: first.ID, Spec: once()}})
	s.must(err)
	if again := s.job(first.ID).Number; again != first.Number {
		s.Fatalf("number %d became %d", first.Number, again)
	}
	_, err = s.Service.Job(s.ctx, entropy.JobID(strconv.FormatUint(first.Number, 10)))
	s.wantCode(err, entropy.CodeNotFound)
}

// testJobsByUserAndTime checks the filters User and Since.
func testJobsByUserAndTime(s *suite) {
	j := s.job(s.submit(once()))
	s.wantListed(entropy.JobFilter{User: j.Principal}, j.ID)
	s.wantListed(entropy.JobFilter{User: "nobody"})
	s.wantListed(entropy.JobFilter{Since: j.CreatedAt}, j.ID)
	s.wantListed(entropy.JobFilter{Since: j.CreatedAt.Add(time.Millisecond)})
}

// testArrayLimit checks that an array given as a list of indexes runs at most MaxRunning members at once, and that a
// retry of the array does too.
func testArrayLimit(s *suite) {
	n := s.node("w1")
	spec, err := jobs.ParseArray("3,7,9-10%2")
	s.must(err)
	array := s.all(entropy.Submission{ID: "arr", Spec: once(), Array: spec})[0]
	for range 2 {
		running := []jobs.Assignment{n.start(), n.start()}
		other := s.submit(once())
		if got := n.run(0); got != other { // the later job must overtake the members that the limit holds back
			s.Fatalf("%s started while two members were running", got)
		}
		var order []entropy.JobID
		for i := range 4 {
			order = append(order, running[i].JobID)
			n.accept(n.exit(running[i], 1))
			if len(running) < 4 {
				running = append(running, n.start())
			}
		}
		if want := []entropy.JobID{array + ".3", array + ".7", array + ".9", array + ".10"}; !slices.Equal(order, want) {
			s.Fatalf("the members started as %v, want %v", order, want)
		}
		s.ended(array, entropy.Failed)
		again, err := s.Service.Retry(s.ctx, array, entropy.Operation{})
		s.must(err)
		array = again.ID
	}
}

// testNamedWorker checks that a job that requires LabelWorker goes to that worker only.
func testNamedWorker(s *suite) {
	w1, w2 := s.node("w1"), s.node("w2")
	spec := once()
	spec.Require = map[string]string{jobs.LabelWorker: "w2"}
	pinned, free := s.submit(spec), s.submit(once())
	if got := w1.run(0); got != free {
		s.Fatalf("w1 got %s, which must run on w2", got)
	}
	if got := w2.run(0); got != pinned {
		s.Fatalf("w2 got %s, want %s", got, pinned)
	}
}
