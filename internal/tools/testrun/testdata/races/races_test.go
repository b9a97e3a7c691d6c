package races

import (
	"sync"
	"testing"
)

// Each test passes alone. Together they race on shared.
var (
	shared  int
	start   = make(chan struct{})
	writers sync.WaitGroup
)

func write() { <-start; shared++ }

func TestFirst(t *testing.T) { writers.Go(write) }

func TestSecond(t *testing.T) {
	writers.Go(write)
	close(start)
	writers.Wait()
}
