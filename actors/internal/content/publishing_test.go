package content

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

var largeFiles = []entropy.Artifact{{Size: 1 << 30}}

// replicated is a store whose standby gets the files of the assignment "slow" once copied is closed.
type replicated struct {
	Store
	copied chan struct{}
	calls  atomic.Int32
}

func (s *replicated) Publish(_ context.Context, a entropy.AssignmentID, _ []entropy.Artifact) ([]string, error) {
	if a == "slow" {
		s.calls.Add(1)
		<-s.copied
	}
	return nil, nil
}

func TestACompletionDoesNotWaitForTheStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p publisher
		store, began := &replicated{copied: make(chan struct{})}, time.Now()
		for range 3 {
			if _, err := p.publish(t.Context(), store, &jobs.Completion{AssignmentID: "slow"}, largeFiles); !errors.Is(err, errPublishing) {
				t.Fatal(err)
			}
		}
		if _, err := p.publish(t.Context(), store, &jobs.Completion{AssignmentID: "other"}, largeFiles); err != nil {
			t.Error(err)
		}
		if time.Since(began) != publishWait || store.calls.Load() != 1 {
			t.Errorf("it took %s and %d calls", time.Since(began), store.calls.Load())
		}
		close(store.copied)
		synctest.Wait()
		if _, err := p.publish(t.Context(), store, &jobs.Completion{AssignmentID: "slow"}, largeFiles); err != nil {
			t.Error(err)
		}
	})
}

// slowDisk is a store in which every publication outlasts publishWait.
type slowDisk struct {
	Store
	missing []string
}

func (s *slowDisk) Publish(context.Context, entropy.AssignmentID, []entropy.Artifact) ([]string, error) {
	<-time.After(2 * publishWait)
	return s.missing, nil
}

func TestARepeatedCompletionGetsTheOutcomeOfASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p publisher
		store, c := &slowDisk{}, &jobs.Completion{AssignmentID: "a"}
		for _, want := range [][]string{{"hash"}, nil} {
			store.missing = want
			if _, err := p.publish(t.Context(), store, c, largeFiles); !errors.Is(err, errPublishing) {
				t.Fatal(err)
			}
			<-time.After(time.Minute)
			if missing, err := p.publish(t.Context(), store, c, largeFiles); err != nil || !slices.Equal(missing, want) {
				t.Fatalf("missing %v, want %v: %v", missing, want, err)
			}
		}
	})
}

func TestSmallFilesArePublishedInOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p publisher
		if _, err := p.publish(t.Context(), &slowDisk{}, &jobs.Completion{AssignmentID: "a"}, []entropy.Artifact{{Size: 100}}); err != nil {
			t.Error(err)
		}
	})
}
